package agent

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// These tests release a workload and its SidecarSets together. No probe shows whether the two fit each other.

const selectsWeb = "selector: {matchLabels: {app: web}}\n"

// forEachStrategy adds two programs to forEachStrategyWith. The image app:late becomes available and then crashes. proxyValue
// returns the VALUE that the image proxy:1 last got in web-0.
func forEachStrategy(t *testing.T, test func(r *rolloutFixture, proxyValue func() string)) {
	t.Helper()
	var values sync.Map // by pod name
	programs := map[string]fakecri.Program{
		"proxy:1":  serveIf(func(p *fakecri.Process) bool { values.Store(p.Pod, p.Env["VALUE"]); return true }),
		"app:late": func(_ context.Context, p *fakecri.Process) int { p.Sleep(40 * time.Second); return 1 },
	}
	forEachStrategyWith(t, programs, func(r *rolloutFixture) {
		values.Clear()
		test(r, func() string { value, _ := values.Load("web-0"); return fmt.Sprint(value) })
	})
}

func TestSidecarConfigurationStaysWithItsRelease(t *testing.T) {
	needs.Long(t)
	const (
		fromConfigMap = selectsWeb + "containers: [{name: proxy, image: 'proxy:1', envFrom: [{configMapRef: {name: env}}]}]"
		fromSpec      = selectsWeb + "containers: [{name: proxy, image: 'proxy:1', env: [{name: VALUE, value: %s}]}]"
	)
	for name, configure := range map[string]func(r *rolloutFixture, value string){
		"ConfigMap": func(r *rolloutFixture, value string) {
			r.setConfig("env", value)
			r.setSidecarSet("proxy", fromConfigMap)
		},
		"ConfigMap with restart-on-change": func(r *rolloutFixture, value string) {
			r.setConfig("env", value)
			r.setSidecarSet("proxy", fromConfigMap+"\npatchPodMetadata: [{annotations: {nodelet.dev/restart-on-change: proxy}}]")
		},
		"spec": func(r *rolloutFixture, value string) { r.setSidecarSet("proxy", fmt.Sprintf(fromSpec, value)) },
		"spec with update-scope": func(r *rolloutFixture, value string) {
			r.setSidecarSet("proxy", fmt.Sprintf(fromSpec, value), "nodelet.dev/update-scope: Container")
		},
	} {
		for _, tag := range []string{"bad", "late"} {
			t.Run(name+"/"+tag, func(t *testing.T) {
				forEachStrategy(t, func(r *rolloutFixture, proxyValue func() string) {
					configure(r, "old")
					r.applyFor(15 * time.Minute)
					configure(r, "new")
					r.applyImage(tag)
					r.advance(5 * time.Minute)
					require.Equal(r, "old", proxyValue())
					r.expectPod(apps.ReasonRolledBack, "main=app:1 proxy=proxy:1")
					require.Equal(r, "old", proxyValue(), "after a reboot")
					require.Nil(r, r.rollout("proxy").Failure, "a bad application does not fail a good sidecar")
					require.Contains(r, r.rollout("proxy").Message, "configuration waits for the release of shop/deployment/web")

					r.applyImage("2")
					r.expectPod(apps.ReasonAvailable, "main=app:2 proxy=proxy:1")
					require.Equal(r, "new", proxyValue(), "with the corrected release")
				})
			})
		}
	}
}

func TestBadSidecarGoesBackWithoutTheApplication(t *testing.T) {
	needs.Long(t)
	const spec = selectsWeb + "containers: [{name: proxy, image: '%s'}]"
	forEachStrategy(t, func(r *rolloutFixture, _ func() string) {
		r.setSidecarSet("proxy", fmt.Sprintf(spec, "proxy:1"))
		r.applyFor(15 * time.Minute)
		r.mainContainer().Image = "app:2"
		r.setSidecarSet("proxy", fmt.Sprintf(spec, "app:bad"))
		r.applyFor(15 * time.Minute)
		r.expectPod(apps.ReasonAvailable, "main=app:2 proxy=proxy:1")

		r.setSidecarSet("proxy", fmt.Sprintf(spec, "log:2"))
		r.applyFor(time.Minute)
		r.expectPod(apps.ReasonAvailable, "main=app:2 proxy=log:2")
	})
}

func TestOldPodsNeverGetSidecarConfigurationOfGoodRelease(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 3, func(r *rolloutFixture) {
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		for _, version := range []string{"1", "2"} {
			const spec = selectsWeb + "containers: [{name: proxy, image: 'log:%s', env: [{name: VALUE, value: v%[1]s}]}]"
			r.setSidecarSet("proxy", fmt.Sprintf(spec, version), "nodelet.dev/update-scope: Container")
			r.mainContainer().Image, r.mainContainer().Args = "app:"+version, []string{version}
			r.applyFor(0)
			for range 120 {
				r.advance(500 * time.Millisecond)
				require.NotContains(r, []string{r.images("web-0"), r.images("web-1"), r.images("web-2")}, "main=app:1 proxy=log:2")
			}
		}
		r.expectPod(apps.ReasonAvailable, "main=app:2 proxy=log:2")
		require.Equal(r, apps.RolloutComplete, r.rollout("proxy").Phase)
	})
}

func TestLaterSidecarConfigurationReachesRestoredPod(t *testing.T) {
	needs.Long(t)
	forEachStrategy(t, func(r *rolloutFixture, proxyValue func() string) {
		const spec = selectsWeb + "containers: [{name: proxy, image: 'proxy:1', env: [{name: VALUE, value: %s}]}]"
		r.setSidecarSet("proxy", fmt.Sprintf(spec, "old"), "nodelet.dev/update-scope: Container")
		r.apply()
		r.applyImage("bad")
		r.advance(time.Minute)
		r.setSidecarSet("proxy", fmt.Sprintf(spec, "new"), "nodelet.dev/update-scope: Container")
		r.apply()
		r.expectPod(apps.ReasonRolledBack, "main=app:1 proxy=proxy:1")
		require.Equal(r, "new", proxyValue())
	})
}

func TestLaterImageBringsNoConfigurationOfFailedRelease(t *testing.T) {
	needs.Long(t)
	forEachStrategy(t, func(r *rolloutFixture, _ func() string) {
		const spec = selectsWeb + "containers: [{name: proxy, image: 'log:%d', env: [{name: VALUE, value: %s}]}]"
		r.setSidecarSet("proxy", fmt.Sprintf(spec, 1, "old"), "nodelet.dev/update-scope: Container")
		r.apply()
		r.setSidecarSet("proxy", fmt.Sprintf(spec, 1, "new"), "nodelet.dev/update-scope: Container")
		r.applyImage("late")
		r.advance(5 * time.Minute)
		r.setSidecarSet("proxy", fmt.Sprintf(spec, 2, "new"), "nodelet.dev/update-scope: Container")
		r.apply()
		r.expectPod(apps.ReasonRolledBack, "main=app:1 proxy=log:1")
	})
}

// A release moves the container proxy between the template and two sets. If the application fails, the pod keeps exactly one.
func TestMovedContainerSurvivesBadRelease(t *testing.T) {
	needs.Long(t)
	place := func(r *rolloutFixture, where, image string) {
		containers := map[string]string{"a": "{name: a, image: 'log:1'}", "b": "{name: b, image: 'log:1'}"}
		spec := &r.web.Spec.Template.Spec
		spec.Containers = spec.Containers[:1]
		switch where {
		case "template":
			spec.Containers = append(spec.Containers, corev1.Container{Name: "proxy", Image: image})
		case "own set":
			containers["c"] = "{name: proxy, image: '" + image + "'}"
		default:
			containers[where] += ", {name: proxy, image: '" + image + "'}"
		}
		r.set.SidecarSets = []*kruise.SidecarSet{}
		for name, list := range containers {
			r.set.SidecarSets = append(r.set.SidecarSets, r.newSidecarSet(name, selectsWeb+"containers: ["+list+"]"))
		}
	}
	for _, move := range [][2]string{{"template", "a"}, {"a", "template"}, {"a", "b"}, {"a", "own set"}, {"own set", "a"}} {
		t.Run(move[0]+" to "+move[1], func(t *testing.T) {
			forEachStrategy(t, func(r *rolloutFixture, _ func() string) {
				place(r, move[0], "proxy:1")
				r.applyFor(15 * time.Minute)
				place(r, move[1], "proxy:1")
				r.applyImage("bad")
				r.advance(time.Minute)
				r.expectPod(apps.ReasonRolledBack, "a=log:1 b=log:1 main=app:1 proxy=proxy:1")

				place(r, move[1], "log:2")
				r.applyImage("2")
				r.expectPod(apps.ReasonAvailable, "a=log:1 b=log:1 main=app:2 proxy=log:2")
			})
		})
	}
}

func TestSidecarStaysUntilItsRenamedSetCanBeInjected(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.setSidecarSet("a", coldUpgradeSpec("log:1"), removeOnDelete)
		r.apply()
		r.setSidecarSet("b", coldUpgradeSpec("log:2")+"\ninitContainers: [{name: setup, image: 'tool:1', command: ['true']}]", injectExisting)
		r.apply()
		r.expectPod(apps.ReasonAvailable, "log=log:1 main=app:1")
		r.applyImage("2")
		require.Contains(r, r.images("web-0"), "log=log:2 main=app:2")
	})
}

// A set that works beside one application is still a trial beside the next.
func TestSetThatWorksElsewhereTakesDownOnePod(t *testing.T) {
	needs.Long(t)
	var mu sync.Mutex
	tried := map[string]bool{}
	onlyBesideDB := func(ctx context.Context, p *fakecri.Process) int {
		if p.Pod != "db-0" {
			mu.Lock()
			tried[p.Pod] = true
			mu.Unlock()
			p.Sleep(2 * time.Second)
		}
		return serveIf(func(p *fakecri.Process) bool { return p.Pod == "db-0" })(ctx, p)
	}
	for name, before := range map[string]string{
		"new selector": "selector: {matchExpressions: [{key: app, operator: DoesNotExist}]}\ncontainers: [{name: log, image: 'log:2'}]",
		"new image":    "selector: {matchExpressions: [{key: none, operator: DoesNotExist}]}\ncontainers: [{name: log, image: 'log:1'}]",
	} {
		t.Run(name, func(t *testing.T) {
			clear(tried)
			withRolloutsOf(t, 2, map[string]fakecri.Program{"log:2": onlyBesideDB}, func(r *rolloutFixture) {
				r.web.Spec.Template.Labels = map[string]string{"app": "web"}
				r.setSidecarSet("logs", before, injectExisting)
				r.apply()
				r.setNeighbour("log:1", nil)
				r.apply()
				r.setSidecarSet("logs", "selector: {matchExpressions: [{key: none, operator: DoesNotExist}]}\n"+
					"containers: [{name: log, image: 'log:2'}]", injectExisting)
				r.applyFor(2 * time.Minute)
				require.True(r, r.ready("web-0") && r.ready("web-1"))
				mu.Lock()
				defer mu.Unlock()
				require.Len(r, tried, 1)
			})
		})
	}
}

func TestOldPodKeepsSidecarValuesThatAnotherPodHasReplaced(t *testing.T) {
	var values sync.Map // by pod name
	programs := map[string]fakecri.Program{
		"proxy:1": serveIf(func(p *fakecri.Process) bool { values.Store(p.Pod, p.Env["VALUE"]); return true }),
	}
	withRolloutsOf(t, 2, programs, func(r *rolloutFixture) {
		r.web.Spec.Template.Labels = map[string]string{"app": "web"}
		r.web.Spec.MinReadySeconds = 100
		r.setMaxUnavailable(1)
		r.web.Spec.Strategy.RollingUpdate.MaxSurge = new(intstr.FromInt32(0))
		r.setConfig("env", "v1")
		r.setSidecarSet("proxy", selectsWeb+"containers: [{name: proxy, image: 'proxy:1', envFrom: [{configMapRef: {name: env}}]}]")
		r.applyFor(15 * time.Minute)
		r.setConfig("env", "v2")
		r.mainContainer().Image, r.mainContainer().Args = "app:2", []string{"2"}
		r.apply()
		r.reboot()
		var pairs []string
		for _, name := range []string{"web-0", "web-1"} {
			value, _ := values.Load(name)
			pairs = append(pairs, fmt.Sprint(r.images(name), " ", value))
		}
		require.ElementsMatch(r, []string{"main=app:1 proxy=proxy:1 v1", "main=app:2 proxy=proxy:1 v2"}, pairs)
	})
}
