package e2e

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// annotated adds an annotation to a manifest from podWithImage.
func annotated(pod, annotation string) string {
	return strings.Replace(pod, "}\nspec:", ", annotations: {"+annotation+"}}\nspec:", 1)
}

// TestRealPullFallback: a pod that opts in uses the local image if the registry is unreachable, but not if the registry
// rejects the pull of an image that only another pod has run.
func TestRealPullFallback(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		registry, err := testenv.NewRegistry(t.Context())
		require.NoError(t, err)
		for _, repository := range []string{"shop/web", "shop/hidden", "shop/closed"} {
			_, err = registry.Push(t.Context(), repository+":1", busybox(t, repository))
			require.NoError(t, err)
		}
		prefix := registry.Address() + "/shop/"
		local := func(name, repository string) string {
			return annotated(podWithImage(name, prefix+repository+":1", "Always"), "nodelet.dev/pull-fallback: local")
		}
		n.start()
		for _, repository := range []string{"web", "hidden", "closed"} {
			n.apply(repository, local(repository, repository))
			n.awaitReady(repository)
			n.remove(repository)
			n.awaitGone(repository)
		}
		registry.Hide("shop/hidden")
		registry.RequireAuth("shop/closed", "user", "right")
		for _, repository := range []string{"hidden", "closed"} {
			n.apply("no-"+repository, local("no-"+repository, repository))
			n.eventually(repository+" waits", n.waiting("no-"+repository, "ImagePullBackOff"))
		}
		require.NoError(t, registry.Close())

		n.apply("unannotated", podWithImage("unannotated", prefix+"web:1", "Always"))
		n.apply("cached", local("cached", "web"))
		n.apply("uncached", local("uncached", "absent"))
		n.awaitReady("cached")
		n.eventually("the fallback is reported", func() bool { return n.podEvents("cached", "PullFallback") != "" })
		require.Regexp(t, `^Using the local copy of image "`+prefix+`web:1", which may be outdated: cannot pull image .*: registry unreachable`, n.podEvents("cached", "PullFallback"))
		n.eventually("the pod without the annotation waits", n.waiting("unannotated", "ImagePullBackOff"))
		n.eventually("the pod without a local image waits", n.waiting("uncached", "ImagePullBackOff"))

		n.stop()
		n.configure("imagePullFallback: Local\n")
		n.start()
		n.awaitReady("unannotated")
		n.apply("strict", annotated(podWithImage("strict", prefix+"web:1", "Always"), "nodelet.dev/pull-fallback: never"))
		n.eventually("the pod that opts out waits", n.waiting("strict", "ImagePullBackOff"))
		n.apply("wrong", annotated(podWithImage("wrong", prefix+"web:1", "Always"), "nodelet.dev/pull-fallback: maybe"))
		n.eventually("the invalid value is reported", func() bool {
			return strings.Contains(n.podEvents("wrong", "FailedValidation"), `metadata.annotations[nodelet.dev/pull-fallback]: Unsupported value: "maybe": supported values: "local", "never"`)
		})
	})
}

// TestRealPrepull: failed prepulls are retried, the list is reloaded with the configuration, and only listed images are
// protected from garbage collection.
func TestRealPrepull(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		registry, err := testenv.NewRegistry(t.Context())
		require.NoError(t, err)
		for _, repository := range []string{"one", "two"} {
			_, err = registry.Push(t.Context(), "shop/"+repository+":1", busybox(t, repository))
			require.NoError(t, err)
		}
		require.NoError(t, registry.Close())
		prefix := registry.Address() + "/shop/"
		one, two := "prepullImages: ["+prefix+"one:1]\n", "prepullImages: ["+prefix+"two:1, "+prefix+"absent:1]\n"
		row := func(name string) string {
			for line := range strings.Lines(n.images("ls")) {
				if strings.HasPrefix(line, prefix+name+" ") {
					return strings.Join(strings.Fields(line), " ")
				}
			}
			return ""
		}
		n.configure(one)
		n.start()
		n.eventually("the failure is reported", func() bool { return len(n.nodeEvents("FailedImagePrepull")) > 0 })
		require.Regexp(t, `^Failed to pre-pull image "`+prefix+`one:1": cannot pull image "`+prefix+`one:1": registry unreachable.*; retrying within 5 minutes$`, n.nodeEvents("FailedImagePrepull")[0])
		require.Regexp(t, `(?m)^not prepulled: `+prefix+`one:1: cannot pull image .*registry unreachable.*; retrying in \d+s$`, n.images("ls"))

		require.NoError(t, registry.Restart(t.Context()))
		defer func() { require.NoError(t, registry.Close()) }()
		n.eventually("the image is pulled once the registry is back", func() bool { return row("one") != "" })
		n.eventually("the pull is reported", func() bool { return len(n.nodeEvents("ImagePrepulled")) == 1 })
		require.Regexp(t, `^`+prefix+`one 1 [0-9a-f]{12} \S+ [KM]iB no <none> yes$`, row("one"))
		require.NotContains(t, n.images("ls"), "not prepulled")

		collectAll := "imageMinimumGCAge: 1s\nimageGCHighThresholdPercent: 1\nimageGCLowThresholdPercent: 0\n"
		n.collectImagesUntil("unlisted images are removed", collectAll[len("imageMinimumGCAge: 1s\n"):]+one, func() bool {
			return !strings.Contains(n.images("ls"), testenv.BusyboxImage[:len(testenv.BusyboxImage)-2]+" ")
		})
		require.NotEmpty(t, row("one"))

		n.configure("prepullImages: [Bad:1]\n" + collectAll)
		n.reload()
		n.eventually("the invalid list is reported", func() bool {
			return strings.Contains(strings.Join(n.nodeEvents("InvalidConfiguration"), "\n"), `config.yaml:7:17: prepullImages[0]: "Bad:1" is not the name of an image; keeping the previous configuration`)
		})
		n.configure(two + collectAll)
		n.collectImagesUntil("the new image is pulled and the delisted one is removed", collectAll[len("imageMinimumGCAge: 1s\n"):]+two, func() bool { return row("two") != "" && row("one") == "" })
		n.eventually("the missing image is reported", func() bool { return strings.Contains(n.images("ls"), "not prepulled: "+prefix+"absent:1: ") })

		n.apply("two", podWithImage("two", prefix+"two:1", "Never"))
		n.awaitReady("two")
		n.stop()
		require.Contains(t, n.images("ls"), "not prepulled: "+prefix+"absent:1: unknown", "without an agent, the list comes from the configuration")
		require.Contains(t, row("two"), " yes")
		began := time.Now()
		n.start()
		n.awaitReady("two")
		require.Equal(t, 1, registry.Pulls("shop/two:1"), "a present image is not pulled again; %v", time.Since(began))
	})
}

// TestRealPullProgress: a slow pull reports its progress in the container status, events and metrics. A stalled pull is
// reported and does not block other pulls. The metrics are removed afterwards.
func TestRealPullProgress(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		registry, err := testenv.NewRegistry(t.Context())
		require.NoError(t, err)
		defer func() { require.NoError(t, registry.Close()) }()
		image, err := testenv.LargeImage(t.Context(), "slow", 24*mebibyte)
		require.NoError(t, err)
		name, err := registry.Push(t.Context(), "shop/slow:1", image)
		require.NoError(t, err)
		registry.Throttle("shop/slow", mebibyte/2)
		small, err := testenv.Busybox(t.Context(), "small")
		require.NoError(t, err)
		other, err := registry.Push(t.Context(), "shop/other:1", small)
		require.NoError(t, err)
		n.configure("maxParallelImagePulls: 1\n")
		n.start()
		n.eventually("the agent responds", func() bool { return n.get("/events", new(corev1.EventList)) == nil })
		n.apply("slow", podWithImage("slow", name, "IfNotPresent"))

		series, size := `nodelet_image_pull_bytes{image="`+name+`"}`, `nodelet_image_pull_size_bytes{image="`+name+`"}`
		n.eventually("the download has started", func() bool { return n.metricValue(series) > mebibyte })
		require.Greater(t, n.metricValue(size), float64(24*mebibyte))
		before := n.metricValue(series)
		n.eventually("the download progresses", func() bool {
			now := n.metricValue(series)
			require.GreaterOrEqual(t, now, before)
			return now > before
		})
		waits := n.await("slow", "reports progress", func(p *corev1.Pod) bool {
			return len(p.Status.ContainerStatuses) == 1 && p.Status.ContainerStatuses[0].State.Waiting != nil &&
				strings.HasPrefix(p.Status.ContainerStatuses[0].State.Waiting.Message, "pulling image: ")
		})
		require.Regexp(t, `^pulling image: \d+% of 2[45]\.\d MiB$`, waits.Status.ContainerStatuses[0].State.Waiting.Message)
		require.Equal(t, "ContainerCreating", waits.Status.ContainerStatuses[0].State.Waiting.Reason)
		progress := regexp.MustCompile(`Pulling image "` + regexp.QuoteMeta(name) + `": ([0-9.]+) [KM]iB of 2[45]\.\d MiB \((\d+)%\), [0-9.]+ [KM]iB/s`)
		n.eventually("an event reports progress", func() bool { return progress.MatchString(n.podEvents("slow", "Pulling")) })
		percent, err := strconv.Atoi(progress.FindStringSubmatch(n.podEvents("slow", "Pulling"))[2])
		require.NoError(t, err)
		require.Positive(t, percent)
		require.Less(t, percent, 100)

		registry.Stall("shop/slow")
		within(t, 3*time.Minute, "the stall is reported", func() bool { return n.podEvents("slow", "PullStalled") != "" })
		require.Regexp(t, `^Pulling image "`+name+`": no data received for 1m\d+s; [0-9.]+ [KM]iB of 2[45]\.\d MiB \(\d+%\) downloaded; check the network, and the registry 127.0.0.1:\d+$`, n.podEvents("slow", "PullStalled"))
		n.apply("other", podWithImage("other", other, "IfNotPresent"))
		n.awaitReady("other")
		registry.Throttle("shop/slow", 0)
		registry.Resume("shop/slow")
		n.awaitReady("slow")
		n.eventually("the metric is gone", func() bool { return n.metricValue(series) == 0 && n.metricValue(size) == 0 })
	})
}

func within(t *testing.T, bound time.Duration, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(bound); !holds(); time.Sleep(200 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "timed out: %s", what)
	}
}
