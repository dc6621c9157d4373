package agent

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	pluginapi "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func gpus(n int64) corev1.ResourceRequirements {
	return corev1.ResourceRequirements{Limits: corev1.ResourceList{gpu: *resource.NewQuantity(n, resource.DecimalSI)}}
}

func gpuPod(name string) *corev1.Pod {
	return editedPod(newPod(name), func(p *corev1.Pod) { p.Spec.Containers[0].Resources = gpus(1) })
}

func TestAllocateResponseIsAppliedToContainer(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.send("file", gpuPod("a"))
		require.Equal(s, pod.ReasonNoDevicePlugin, s.getPod("a").Status.Reason)
		options := &pluginapi.DevicePluginOptions{PreStartRequired: true, GetPreferredAllocationAvailable: true}
		plugin := connectPlugin(s, s.a, gpu, options, "x", "y", "z!")
		s.settle()
		require.Equal(s, []string{"GetPreferredAllocation x,y", "Allocate y", "PreStartContainer y"}, plugin.Calls())
		config := s.calls("CreateContainer", "a")[0].Request.(*runtimeapi.CreateContainerRequest).GetConfig()
		require.Equal(s, "DEVICES=y", config.GetEnvs()[0].GetKey()+"="+string(config.GetEnvs()[0].GetValue()))
		require.Equal(s, "/opt/driver", config.GetMounts()[0].GetHostPath())
		require.True(s, config.GetMounts()[0].GetReadonly())
		require.Equal(s, "/dev/y", config.GetDevices()[0].GetHostPath())
		require.Equal(s, "example.com/fake=y", config.GetCDIDevices()[0].GetName())
		require.Equal(s, "fake", config.GetAnnotations()["example.com/driver"])
		status := s.a.Status(s.Context())
		require.Equal(s, "2/3", status.Allocatable.Name(gpu, "").String()+"/"+status.Capacity.Name(gpu, "").String())

		health := func() corev1.ResourceHealthStatus {
			s.settle()
			return s.getPod("a").Status.ContainerStatuses[0].AllocatedResourcesStatus[0].Resources[0].Health
		}
		require.Equal(s, corev1.ResourceHealthStatusHealthy, health())
		plugin.SetDevices("x", "y!", "z!")
		require.Equal(s, corev1.ResourceHealthStatusUnhealthy, health())
		require.Contains(s, s.events("edge"), "DeviceUnhealthy Unhealthy devices of example.com/gpu: y")
		plugin.Stop()
		require.Equal(s, corev1.ResourceHealthStatusUnknown, health())

		s.crash("a")
		require.Equal(s, pod.ReasonNoDevicePlugin, s.waitingReason("a"), "PreStartContainer is required")
		plugin = connectPlugin(s, s.a, gpu, options, "x", "y")
		s.settle()
		require.Equal(s, []string{"PreStartContainer y"}, plugin.Calls())
		require.Equal(s, []string{"a main y"}, s.devicesInUse())
	})
}

func TestAssignmentsSurviveRestartsAndReboots(t *testing.T) {
	needs.Long(t)
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.plugin("y")
		a := gpuPod("a")
		s.send("file", a)
		s.restart()
		a.Spec.Containers[0].Image = "app:2"
		s.send("file", a)
		s.advance(time.Minute)
		s.crash("a")
		require.Len(s, s.calls("CreateContainer", "a"), 3)
		require.Equal(s, []string{"a main y"}, s.devicesInUse(), "no plug-in is needed within one boot")

		for _, boot := range []struct{ id, second, want string }{{"second", "y", "y"}, {"third", "y!", "x"}} {
			s.stop()
			s.cri.Reboot()
			require.NoError(s, s.cri.Resume())
			clock, err := node.NewClock(boot.id)
			require.NoError(s, err)
			s.clock = &clock
			s.start()
			s.send("file", a)
			s.advance(time.Hour)
			require.Equal(s, pod.ReasonNoDevicePlugin, s.waitingReason("a"))
			sandboxes := len(s.calls("RunPodSandbox", "a"))
			plugin := s.plugin("x", boot.second)
			require.Len(s, s.calls("RunPodSandbox", "a"), sandboxes+1, "the sandbox waits for the devices")
			require.Equal(s, []string{"Allocate " + boot.want}, plugin.Calls())
			require.Equal(s, []string{"a main " + boot.want}, s.devicesInUse())
		}
	})
}

func TestLostStateDoesNotFreeDevicesInUse(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.plugin("x", "y")
		s.send("file", gpuPod("b"))
		s.stop()
		require.NoError(s, os.Remove(filepath.Join(s.cfg.RootDirectory, stateFile)))
		s.start()
		s.plugin("x", "y")
		s.send("file", gpuPod("a"), gpuPod("b"))
		require.Equal(s, []string{"a main y", "b main x"}, s.devicesInUse())
	})
}

func TestReleasedDeviceGoesToPendingPod(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.plugin("x")
		job := jobOf("once", "app:1").(*batchv1.Job)
		job.Spec.Template.Spec.Containers[0].Resources = gpus(1)
		s.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{job}})
		s.advance(time.Second)
		s.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{job}, Pods: []*corev1.Pod{gpuPod("a"), gpuPod("b")}})
		require.Equal(s, []string{"a main x"}, s.devicesInUse(), "the Job has completed")
		require.Equal(s, "OutOf"+gpu, s.getPod("b").Status.Reason)

		s.handle(podmanager.Stop{Key: pod.KeyOf(newPod("a"))})
		require.Equal(s, []string{"b main x"}, s.devicesInUse())
		s.handle(podmanager.Resume{Key: pod.KeyOf(newPod("a"))})
		require.Equal(s, []string{"b main x"}, s.devicesInUse())
		s.send("file", gpuPod("a"))
		s.advance(time.Minute)
		require.Equal(s, []string{"a main x"}, s.devicesInUse())
	})
}

func TestDeploymentRollsOutWithOneDevice(t *testing.T) {
	for _, pluginFirst := range []bool{true, false} {
		withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
			deploy := func(version string) {
				d := deploymentOf(1, "app:1").(*appsv1.Deployment)
				c := &d.Spec.Template.Spec.Containers[0]
				c.Resources, c.Env = gpus(1), []corev1.EnvVar{{Name: "DEVICES", Value: version}}
				s.sendSet(objects.Set{Source: "file", Workloads: []apps.Object{d}})
			}
			s.plugin("x")
			deploy("1")
			s.restart()
			if pluginFirst {
				s.plugin("x")
			}
			deploy("2")
			if !pluginFirst {
				s.advance(time.Minute)
				require.Equal(s, []string{"web-0 main x"}, s.devicesInUse())
				s.plugin("x")
			}
			s.advance(time.Minute)
			require.Equal(s, []string{"web-0 main x"}, s.devicesInUse())
			require.Len(s, s.a.Pods(s.Context()).Items, 1)
			calls := s.calls("CreateContainer", "")
			require.Len(s, calls, 2)
			env := calls[1].Request.(*runtimeapi.CreateContainerRequest).GetConfig().GetEnvs()
			require.Equal(s, "2", string(env[len(env)-1].GetValue()), "the pod's variable overrides the plug-in's")
		})
	}
}

func TestInitContainerDevicesAreReused(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.plugin("x", "y", "z")
		p := gpuPod("a")
		p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: "second", Image: "app:1", Resources: gpus(1)})
		p.Spec.InitContainers = []corev1.Container{
			{Name: "sidecar", Image: "app:1", Resources: gpus(1), RestartPolicy: new(corev1.ContainerRestartPolicyAlways)},
			{Name: "init", Image: "app:1", Resources: gpus(2), Command: succeedSoon()},
		}
		s.send("file", p)
		s.advance(time.Minute)
		require.Contains(s, [][]string{{"a main y", "a second z", "a sidecar x"}, {"a main z", "a second y", "a sidecar x"}}, s.devicesInUse())
	})
}

func TestHotUpgradeContainersKeepTheirDevices(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		plugin := s.plugin("x", "y")
		deliver := func(image string) {
			set := s.newSidecarSet("mesh", hotUpgradeSpec(image))
			set.Spec.Containers[0].Resources = gpus(1)
			s.sendWithSidecarSets([]*kruise.SidecarSet{set}, selectedPod("a"))
			s.advance(5 * time.Minute)
		}
		deliver("proxy:1")
		before := s.devicesInUse()
		require.Len(s, before, 2)
		deliver("proxy:2")
		require.Contains(s, s.images("a"), "proxy:2")
		require.Equal(s, before, s.devicesInUse())
		require.Equal(s, []string{"Allocate x", "Allocate y"}, plugin.Calls())
	})
}

func TestIdleHotUpgradeContainerReleasesDevices(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		s.plugin("x", "y")
		deliver := func(image string, pods ...*corev1.Pod) {
			set := s.newSidecarSet("mesh", hotUpgradeSpec(image))
			set.Annotations["nodelet.dev/empty-slot"] = `{"mesh": {"resources": {}}}`
			set.Spec.Containers[0].Resources = gpus(1)
			s.sendWithSidecarSets([]*kruise.SidecarSet{set}, append(pods, selectedPod("a"))...)
			s.advance(5 * time.Minute)
		}
		deliver("proxy:1")
		require.Equal(s, []string{"a mesh-1 x"}, s.devicesInUse())
		deliver("proxy:2")
		deliver("proxy:2", gpuPod("b"))
		require.Equal(s, []string{"a mesh-2 y", "b main x"}, s.devicesInUse())
	})
}

func TestFaultyPluginDelaysOnlyItsOwnPods(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		faulty := s.plugin("x", "y")
		faulty.Hook(func(ctx context.Context, _ string) error { <-ctx.Done(); return ctx.Err() })
		connectPlugin(s, s.a, "example.com/tpu", nil, "t")
		other := editedPod(newPod("other"), func(p *corev1.Pod) {
			p.Spec.Containers[0].Resources.Limits = corev1.ResourceList{"example.com/tpu": resource.MustParse("1")}
		})
		s.send("file", gpuPod("a"), gpuPod("deleted"), other, newPod("plain"))
		require.Equal(s, []string{"other main", "plain main"}, s.running())
		s.send("file", gpuPod("a"), other, newPod("plain"))
		s.advance(2 * time.Second)
		require.Len(s, s.a.Pods(s.Context()).Items, 3, "a deletion does not wait for the plug-in")

		faulty.Hook(func(context.Context, string) error { return errors.New("no firmware") })
		s.advance(time.Minute)
		require.Equal(s, "DeviceAllocationFailed", s.waitingReason("a"))
		require.Contains(s, s.getPod("a").Status.ContainerStatuses[0].State.Waiting.Message,
			"cannot assign example.com/gpu to container main of pod shop/a: Allocate of the device plug-in failed: no firmware")
		faulty.Hook(nil)
		s.advance(time.Minute)
		require.Contains(s, s.running(), "a main")
	})
}

func TestClusterNodeAdvertisesDevicesAndWaitsForPlugin(t *testing.T) {
	needs.Long(t)
	m := newClusterNode(t)
	m.start()
	defer m.stop()
	advertises := func(want string) {
		m.waitForNode("the Node has "+want+" devices", func(n *corev1.Node) bool {
			return n.Status.Allocatable.Name(gpu, "").String()+"/"+n.Status.Capacity.Name(gpu, "").String() == want
		})
	}
	plugin := connectPlugin(t, m.a, gpu, nil, "x", "y!")
	advertises("1/2")
	plugin.Stop()
	advertises("0/2")

	m.stop()
	m.start()
	m.createBoundPod(gpuPod("web"))
	m.eventually("the pod waits", func() string {
		if r, _, _ := m.a.components.Pods.Find(pod.KeyOf(newPod("web"))); r.Status == nil || r.Status.Reason != pod.ReasonNoDevicePlugin {
			return "the pod is not waiting"
		}
		return ""
	})
	connectPlugin(t, m.a, gpu, nil, "x")
	m.eventually("the pod runs", func() string { return m.clusterMismatch(1) })
	require.Equal(t, "x", m.env("web")["DEVICES"])
	advertises("1/1")
}

func TestTensOfThousandsOfDevices(t *testing.T) {
	needs.Long(t)
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		ids := make([]string, 24576)
		for i := range ids {
			ids[i] = "GPU-8a2f-" + strconv.Itoa(100000+i)
		}
		last := len(ids) - 1
		large := editedPod(newPod("large"), func(p *corev1.Pod) { p.Spec.Containers[0].Resources = gpus(int64(last)) })
		s.plugin(ids...)
		s.send("file", large)
		require.Equal(s, []string{"large main"}, s.running())
		require.Less(s, len(s.cri.Snapshot().Containers[0].Annotations[convert.AnnotationDevices]), 100<<10)

		s.stop()
		require.NoError(s, os.Remove(filepath.Join(s.cfg.RootDirectory, stateFile)))
		s.start()
		plugin := s.plugin(ids...)
		s.send("file", large, gpuPod("small"))
		require.Equal(s, []string{"Allocate " + ids[last]}, plugin.Calls())

		ids[5000] += "!"
		plugin.SetDevices(ids...)
		s.advance(time.Second)
		shown := s.getPod("large").Status.ContainerStatuses[0].AllocatedResourcesStatus[0].Resources
		require.Len(s, shown, 1024)
		require.Equal(s, corev1.ResourceHealthStatusUnhealthy, shown[0].Health)
	})
}

func TestDevicesAreHeldFromCNIAddToCNIDel(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		plugin := connectPlugin(s, s.a, gpu, &pluginapi.DevicePluginOptions{PreStartRequired: true}, "x", "y")
		s.settle()
		p := gpuPod("a")
		p.Spec.InitContainers = []corev1.Container{{Name: "init", Image: "app:1", Resources: gpus(2), Command: succeedSoon()}}
		s.cri.Inject(fakecri.Fault{RPC: "RunPodSandbox", Mode: fakecri.Slow, Delay: 20 * time.Second})
		s.send("file", p)
		require.Empty(s, s.cri.Snapshot().Sandboxes)
		require.Equal(s, []string{"Allocate x,y", "Allocate x"}, plugin.Calls())
		require.Len(s, s.a.components.activePods(), 1)
		s.advance(time.Minute)
		require.Equal(s, []string{"PreStartContainer x,y", "PreStartContainer x"}, plugin.Calls()[2:])

		clearFault := s.cri.Inject(fakecri.Fault{RPC: "StopPodSandbox", Mode: fakecri.FailAfter, Times: -1, Err: errors.New("CNI DEL failed")})
		s.handle(podmanager.Stop{Key: pod.KeyOf(p)})
		require.Empty(s, s.running())
		require.Len(s, s.a.components.Devices.PodsWithDevices(), 1)
		clearFault()
		s.advance(time.Minute)
		require.Empty(s, s.a.components.Devices.PodsWithDevices())
	})
}
