package runtime_test

import (
	"context"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestAdviceForAnUnreachableRegistry(t *testing.T) {
	offline := status.Error(codes.Unknown, "dial tcp: no route to host")
	images := []fakecri.Image{{Ref: "local:1", Present: true, PullError: offline}, {Ref: "remote:1", PullError: offline}}
	images = append(images, fakecri.Image{Ref: "portal:1", Present: true, PullError: status.Error(codes.Unknown, "x509: certificate is valid for portal")})
	withFake(t, fakecri.Options{Images: images}, runtime.Options{}, func(f fake) {
		for image, advice := range map[string]string{"local:1": "imagePullFallback", "portal:1": "imagePullFallback", "remote:1": "images import"} {
			p := newPod("a", corev1.Container{Name: "main", Image: image, ImagePullPolicy: corev1.PullAlways})
			_, err := f.PullImage(f.Context(), runtime.ImageRequest{Pod: p, Container: &p.Spec.Containers[0]})
			require.ErrorContains(f, err, "registry unreachable")
			require.Regexp(f, "no route to host|x509", err.Error())
			require.Equal(f, []string{advice}, regexp.MustCompile("imagePullFallback|images import").FindAllString(err.Error(), -1))
		}
	})
}

func TestPrePullCallsThePullHooks(t *testing.T) {
	var calls []string
	o := runtime.Options{
		WaitForImport: func(context.Context) bool { calls = append(calls, "import"); return false },
		PullStarted: func(image string, _ func()) func() {
			calls = append(calls, image)
			return func() { calls = append(calls, "done") }
		},
	}
	withFake(t, fakecri.Options{Images: []fakecri.Image{{Ref: "example/a:1"}}}, o, func(f fake) {
		_, err := f.PrePullImage(f.Context(), "example/a:1", nil, false)
		require.NoError(f, err)
		require.Equal(f, []string{"import", "example/a:1", "done"}, calls)
	})
}
