package agent

import (
	"context"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// misleadingText returns a line of arbitrary characters, and of phrases from the messages of nodelet and the runtime.
func misleadingText(random *rand.Rand) string {
	phrases := []string{
		"Secret k7Qx/9fTz2", `image "a:1"`, "host path /etc", "failed to connect to the database: ", "Error: ", "liveness ",
		"; restarts at 2000-01-01T00:00:00Z", "dial tcp db:5432: connect: refused", `Get "http://a": `, ": ", " (", "\x1b[2J",
	}
	var text strings.Builder
	for range 4 {
		text.WriteString(phrases[random.IntN(len(phrases))])
	}
	return strings.TrimSpace(text.String() + string(rune('!'+random.IntN(0xd000))))
}

// whenPrinting returns the problem and the reason of a pod in which the program "fail" prints a text and exits.
func whenPrinting(t *testing.T, text string, edit func(*corev1.PodSpec)) (cause, why string) {
	t.Helper()
	fail := func(_ context.Context, p *fakecri.Process) int { p.Stdout(text + "\n"); return 3 }
	withAgent(t, fakecri.Options{LogFiles: true, Programs: map[string]fakecri.Program{"fail": fail}}, fileSource, func(s *testAgent) {
		p := &corev1.Pod{ObjectMeta: metaOf("web"), Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: "app:1"}}}}
		edit(&p.Spec)
		s.send("file", p)
		s.advance(8 * time.Minute)
		cause, why = s.cause(apps.ProblemUnavailable), s.why()
	})
	return cause, why
}

func TestOutputIsQuotedAsItIsAndChangesNoCause(t *testing.T) {
	needs.Long(t)
	random := rand.New(rand.NewPCG(1, 2))
	failing := []corev1.Container{{Name: "fail", Image: "app:1"}}
	for want, edit := range map[string]func(spec *corev1.PodSpec, probe *corev1.Probe){
		"CrashLoopBackOff; container fail last exited with code 3 (Error)": func(spec *corev1.PodSpec, _ *corev1.Probe) {
			spec.Containers = failing
		},
		"Init:CrashLoopBackOff; container fail last exited with code 3 (Error)": func(spec *corev1.PodSpec, _ *corev1.Probe) {
			spec.InitContainers = append(spec.InitContainers, failing...)
			spec.InitContainers[0].TerminationMessagePolicy = corev1.TerminationMessageFallbackToLogsOnError
		},
		"Running; readiness probe is not passing (exec)": func(spec *corev1.PodSpec, probe *corev1.Probe) {
			spec.Containers[0].ReadinessProbe, probe.PeriodSeconds = probe, 60
		},
		"CrashLoopBackOff; startup probe has failed (exec)": func(spec *corev1.PodSpec, probe *corev1.Probe) {
			spec.Containers[0].StartupProbe = probe
		},
	} {
		for range 8 {
			text := misleadingText(random)
			cause, why := whenPrinting(t, text, func(spec *corev1.PodSpec) { edit(spec, execProbe("sh", "-c", "echo '"+text+"'; exit 1")) })
			require.Equal(t, "the application is down (0 of 1 pods are ready); pod web is "+want, cause, text)
			require.Contains(t, why, printable.Line(text))
		}
	}
}

func TestProblemsNameWhatIsAwaited(t *testing.T) {
	needs.Long(t)
	mount := func(source corev1.VolumeSource) func(*corev1.PodSpec) {
		return func(spec *corev1.PodSpec) {
			spec.Volumes = []corev1.Volume{{Name: "v", VolumeSource: source}}
			spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "v", MountPath: "/v"}}
		}
	}
	for want, edit := range map[string]func(spec *corev1.PodSpec){
		"Secret shop/db":                  mount(corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "db"}}),
		"PersistentVolumeClaim shop/data": mount(corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}),
		"host path /absent/My Photos": mount(corev1.VolumeSource{
			HostPath: &corev1.HostPathVolumeSource{Path: "/absent/My Photos", Type: new(corev1.HostPathDirectory)},
		}),
		"PriorityClass gold": func(spec *corev1.PodSpec) { spec.PriorityClassName = "gold" },
		"image absent:1": func(spec *corev1.PodSpec) {
			spec.Containers[0].Image, spec.Containers[0].ImagePullPolicy = "absent:1", corev1.PullNever
		},
	} {
		t.Run(want, func(t *testing.T) {
			cause, _ := whenPrinting(t, "", edit)
			require.Regexp(t, "; it waits for "+want+"$", cause)
			withRollouts(t, 1, func(r *rolloutFixture) {
				r.applyFor(time.Minute)
				edit(&r.web.Spec.Template.Spec)
				r.applyFor(9 * time.Minute)
				require.Contains(r, r.cause(apps.ProblemUpdateWaiting), "its update waits for "+want+" (")
			})
		})
	}
}
