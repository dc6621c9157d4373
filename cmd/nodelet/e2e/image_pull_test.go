package e2e

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// annotated adds an annotation to a pod of podOf.
func annotated(pod, annotation string) string {
	return strings.Replace(pod, "}\nspec:", ", annotations: {"+annotation+"}}\nspec:", 1)
}

// TestRealPullFallback: a site that loses its registry starts again from what it
// has, if it was asked to; a registry that answers is believed.
func TestRealPullFallback(t *testing.T) {
	flavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		registry, err := testenv.NewRegistry(t.Context())
		require.NoError(t, err)
		for _, repository := range []string{"shop/web", "shop/hidden", "shop/closed"} {
			_, err = registry.Push(t.Context(), repository+":1", busybox(t, repository))
			require.NoError(t, err)
		}
		at := registry.Address() + "/shop/"
		local := func(name, repository string) string {
			return annotated(podOf(name, at+repository+":1", "Always"), "nodelet.dev/pull-fallback: local")
		}
		n.start()
		for _, repository := range []string{"web", "hidden", "closed"} {
			n.apply(repository, local(repository, repository))
			n.awaitReady(repository)
			n.remove(repository)
			n.awaitGone(repository)
		}
		registry.Hide("shop/hidden")
		registry.Protect("shop/closed", "user", "right")
		for _, repository := range []string{"hidden", "closed"} {
			n.apply("no-"+repository, local("no-"+repository, repository))
			n.eventually(repository+" waits", n.waiting("no-"+repository, "ImagePullBackOff"))
		}
		require.NoError(t, registry.Close())

		n.apply("waits", podOf("waits", at+"web:1", "Always"))
		n.apply("starts", local("starts", "web"))
		n.apply("lacks", local("lacks", "absent"))
		n.awaitReady("starts")
		n.eventually("the fallback is told", func() bool { return n.podEvents("starts", "PullFallback") != "" })
		require.Regexp(t, `^Using the copy of image "`+at+`web:1" that is on this machine, which may be old: cannot pull image .*: registry unreachable`, n.podEvents("starts", "PullFallback"))
		n.eventually("the others wait", n.waiting("waits", "ImagePullBackOff"))
		n.eventually("and what is not there", n.waiting("lacks", "ImagePullBackOff"))

		n.stop()
		n.configure("imagePullFallback: Local\n")
		n.start()
		n.awaitReady("waits")
		n.apply("strict", annotated(podOf("strict", at+"web:1", "Always"), "nodelet.dev/pull-fallback: never"))
		n.eventually("it waits", n.waiting("strict", "ImagePullBackOff"))
		n.apply("wrong", annotated(podOf("wrong", at+"web:1", "Always"), "nodelet.dev/pull-fallback: maybe"))
		n.eventually("the wrong value is told", func() bool {
			return strings.Contains(n.podEvents("wrong", "FailedValidation"), `metadata.annotations[nodelet.dev/pull-fallback]: Unsupported value: "maybe": supported values: "local", "never"`)
		})
	})
}

// TestRealPrepull: a machine that boots without a network gets its images when
// the network is back; the list follows the configuration; and what is on it is
// not collected, unlike what has left it.
func TestRealPrepull(t *testing.T) {
	flavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		registry, err := testenv.NewRegistry(t.Context())
		require.NoError(t, err)
		for _, repository := range []string{"one", "two"} {
			_, err = registry.Push(t.Context(), "shop/"+repository+":1", busybox(t, repository))
			require.NoError(t, err)
		}
		require.NoError(t, registry.Close())
		at := registry.Address() + "/shop/"
		one, two := "prepullImages: ["+at+"one:1]\n", "prepullImages: ["+at+"two:1, "+at+"absent:1]\n"
		row := func(name string) string {
			for line := range strings.Lines(n.images("ls")) {
				if strings.HasPrefix(line, at+name+" ") {
					return strings.Join(strings.Fields(line), " ")
				}
			}
			return ""
		}
		n.configure(one)
		n.start()
		n.eventually("the failure is told", func() bool { return len(n.nodeEvents("FailedImagePrepull")) > 0 })
		require.Regexp(t, `^Image "`+at+`one:1", which is to be here before it is needed: cannot pull image "`+at+`one:1": registry unreachable.*; it is tried again, after 5 minutes at most$`, n.nodeEvents("FailedImagePrepull")[0])
		require.Regexp(t, `(?m)^not prepulled: `+at+`one:1: cannot pull image .*registry unreachable.*; tried again in \d+s$`, n.images("ls"))

		require.NoError(t, registry.Plug(t.Context()))
		defer func() { require.NoError(t, registry.Close()) }()
		n.eventually("it comes when the network is back", func() bool { return row("one") != "" })
		n.eventually("that is told", func() bool { return len(n.nodeEvents("ImagePrepulled")) == 1 })
		require.Regexp(t, `^`+at+`one 1 [0-9a-f]{12} \S+ no <none> yes$`, row("one"))
		require.NotContains(t, n.images("ls"), "not prepulled")

		collectAll := "imageMinimumGCAge: 1s\nimageGCHighThresholdPercent: 1\nimageGCLowThresholdPercent: 0\n"
		n.look("what is not on the list goes", collectAll[len("imageMinimumGCAge: 1s\n"):]+one, func() bool {
			return !strings.Contains(n.images("ls"), testenv.BusyboxImage[:len(testenv.BusyboxImage)-2]+" ")
		})
		require.NotEmpty(t, row("one"))

		n.configure("prepullImages: [Bad:1]\n" + collectAll)
		n.hangUp()
		n.eventually("a bad list is told", func() bool {
			return strings.Contains(strings.Join(n.nodeEvents("InvalidConfiguration"), "\n"), `config.yaml:6:17: prepullImages[0]: "Bad:1" is not the name of an image; the old one stays in force`)
		})
		n.configure(two + collectAll)
		n.look("the list is another one, and what has left it goes", collectAll[len("imageMinimumGCAge: 1s\n"):]+two, func() bool { return row("two") != "" && row("one") == "" })
		n.eventually("what does not exist is told", func() bool { return strings.Contains(n.images("ls"), "not prepulled: "+at+"absent:1: ") })

		n.apply("two", podOf("two", at+"two:1", "Never"))
		n.awaitReady("two")
		n.stop()
		require.Contains(t, n.images("ls"), "not prepulled: "+at+"absent:1: unknown", "without an agent the configuration says it")
		require.Contains(t, row("two"), " yes")
		began := time.Now()
		n.start()
		n.awaitReady("two")
		require.Equal(t, 1, registry.Pulls("shop/two:1"), "it is here; %v", time.Since(began))
	})
}

// TestRealPullProgress: a pull that takes long says how far it is, in the status
// of the container, in events and as a metric, and that nothing arrives any more. Then it
// holds up no other pull. When it is over nothing is left of that.
func TestRealPullProgress(t *testing.T) {
	flavors(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		registry, err := testenv.NewRegistry(t.Context())
		require.NoError(t, err)
		defer func() { require.NoError(t, registry.Close()) }()
		image, err := testenv.Big(t.Context(), "slow", 24*mebibyte)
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
		n.eventually("it answers", func() bool { return n.get("/events", new(corev1.EventList)) == nil })
		n.apply("slow", podOf("slow", name, "IfNotPresent"))

		series, size := `nodelet_image_pull_bytes{image="`+name+`"}`, `nodelet_image_pull_size_bytes{image="`+name+`"}`
		n.eventually("some of it is here", func() bool { return n.sample(series) > mebibyte })
		require.Greater(t, n.sample(size), float64(24*mebibyte))
		before := n.sample(series)
		n.eventually("more of it is here", func() bool {
			now := n.sample(series)
			require.GreaterOrEqual(t, now, before)
			return now > before
		})
		waits := n.await("slow", "it says how far", func(p *corev1.Pod) bool {
			return len(p.Status.ContainerStatuses) == 1 && p.Status.ContainerStatuses[0].State.Waiting != nil &&
				strings.HasPrefix(p.Status.ContainerStatuses[0].State.Waiting.Message, "pulling image: ")
		})
		require.Regexp(t, `^pulling image: \d+% of 25 MiB$`, waits.Status.ContainerStatuses[0].State.Waiting.Message)
		require.Equal(t, "ContainerCreating", waits.Status.ContainerStatuses[0].State.Waiting.Reason)
		told := regexp.MustCompile(`Pulling image "` + regexp.QuoteMeta(name) + `": ([0-9.]+) of 25 MiB \((\d+)%\), [0-9.]+ [KM]iB/s`)
		n.eventually("an event says it", func() bool { return told.MatchString(n.podEvents("slow", "Pulling")) })
		percent, err := strconv.Atoi(told.FindStringSubmatch(n.podEvents("slow", "Pulling"))[2])
		require.NoError(t, err)
		require.Positive(t, percent)
		require.Less(t, percent, 100)

		registry.Stall("shop/slow")
		within(t, 3*time.Minute, "the stall is told", func() bool { return n.podEvents("slow", "PullStalled") != "" })
		require.Regexp(t, `^Pulling image "`+name+`": nothing has arrived for 1m\d+s; [0-9.]+ of 25 MiB \(\d+%\) are here; check the network, and the registry 127.0.0.1:\d+$`, n.podEvents("slow", "PullStalled"))
		n.apply("other", podOf("other", other, "IfNotPresent"))
		n.awaitReady("other")
		registry.Throttle("shop/slow", 0)
		registry.Resume("shop/slow")
		n.awaitReady("slow")
		n.eventually("the metric is gone", func() bool { return n.sample(series) == 0 && n.sample(size) == 0 })
	})
}

func within(t *testing.T, bound time.Duration, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(bound); !holds(); time.Sleep(200 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "it never came: %s", what)
	}
}
