package agent

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/test/needs"
)

// repairFixture runs a server with a claim behind a Service. Only the good version listens on the target port, and the later
// versions listen on otherPort, if that is set.
type repairFixture struct {
	*serverFixture
	otherPort atomic.Uint32
}

func withRepair(t *testing.T, prepare, test func(f *repairFixture)) {
	t.Helper()
	withServer(t, 1, func(server *serverFixture) {
		f := &repairFixture{serverFixture: server}
		var isGood atomic.Bool
		isGood.Store(true)
		f.listeners = func(context.Context, string) ([]netip.AddrPort, error) {
			port := uint16(f.otherPort.Load())
			if isGood.Load() {
				port = 80
			}
			if port == 0 {
				return nil, nil
			}
			return []netip.AddrPort{netip.AddrPortFrom(netip.IPv4Unspecified(), port)}, nil
		}
		f.restart()
		service := f.set.Objects
		f.mountClaim("data")
		f.set.Objects = slices.Concat(service, f.set.Objects)
		f.web.Spec.ProgressDeadlineSeconds = new(int32(60))
		prepare(f)
		f.applyFor(time.Minute)
		f.expect(apps.ReasonAvailable, "web-0=1")
		isGood.Store(false)
		test(f)
	})
}

func (f *repairFixture) probeWith(command ...string) {
	f.mainContainer().ReadinessProbe = &corev1.Probe{Exec: &corev1.ExecAction{Command: command}}
}

func (f *repairFixture) replaceCommand() { f.mainContainer().Command = []string{"sleep", "86400"} }

func (f *repairFixture) keepsRelease() bool {
	running := f.getPod("web-0").Spec.Containers[0]
	return slices.Equal(running.Command, f.mainContainer().Command) && slices.Equal(running.Args, f.mainContainer().Args) &&
		len(running.Env) == len(f.mainContainer().Env)
}

func TestRepairKeepsRunningUntilTheUserEndsIt(t *testing.T) {
	withRepair(t, func(*repairFixture) {}, func(f *repairFixture) {
		f.replaceCommand()
		f.applyFor(30 * time.Second)
		require.Contains(f, f.a.Status(f.Context()).Workloads[0].Status.Rollback.Next, "it is not rolled back, because it is a repair")
		f.applyFor(90 * time.Second)
		require.Regexp(f, "the application is down.*not rolled back, because it is a repair, in which container main only waits",
			f.cause(apps.ProblemReleaseFailed))
		container := f.getPod("web-0").Status.ContainerStatuses[0].ContainerID

		f.otherPort.Store(5433) // a temporary server
		f.restart()
		f.applyFor(2 * time.Minute)
		require.Equal(f, container, f.getPod("web-0").Status.ContainerStatuses[0].ContainerID)

		f.onFailure(apps.OnFailureRollback)
		f.apply()
		f.expect(apps.ReasonRolledBack, "web-0=1")
	})
}

func TestRepairOutlastsAServerThatIsStartedByHand(t *testing.T) {
	withRepair(t, func(f *repairFixture) { f.probeWith("true") }, func(f *repairFixture) {
		f.replaceCommand()
		f.probeWith("test", "-e", "/data/up")
		f.applyFor(30 * time.Second)
		up := filepath.Join(f.cfg.RootDirectory, "claims", f.web.Namespace, "data", "up")
		f.otherPort.Store(80)
		require.NoError(f, os.WriteFile(up, nil, 0o600))
		f.advance(30 * time.Second)
		require.Equal(f, apps.ReasonAvailable, f.rollout("web").Reason)

		f.otherPort.Store(0)
		require.NoError(f, os.Remove(up))
		f.advance(3 * time.Minute)
		require.Contains(f, f.cause(apps.ProblemReleaseFailed), "it is a repair")
		require.True(f, f.keepsRelease())
	})
}

func TestWhichReleasesCountAsARepair(t *testing.T) {
	needs.Long(t)
	nothing := func(*repairFixture) {}
	probed := func(f *repairFixture) { f.probeWith("true") }
	probedWithoutService := func(f *repairFixture) { probed(f); f.set.Objects = f.set.Objects[1:] }
	unready := func(f *repairFixture) { f.replaceCommand(); f.probeWith("false") }
	for name, c := range map[string]struct {
		prepare, release func(f *repairFixture)
		isKept           bool
	}{
		"arguments":            {nothing, func(f *repairFixture) { f.mainContainer().Args = []string{"sleep", "86400"} }, true},
		"probe":                {probed, unready, true},
		"probe and no Service": {probedWithoutService, unready, true},
		"an exporter listens":  {nothing, func(f *repairFixture) { f.replaceCommand(); f.otherPort.Store(9187) }, true},
		"liveness probe": {nothing, func(f *repairFixture) {
			unready(f)
			f.mainContainer().LivenessProbe = &corev1.Probe{ProbeHandler: f.mainContainer().ReadinessProbe.ProbeHandler, PeriodSeconds: 1}
		}, true},
		"with Rollback":   {nothing, func(f *repairFixture) { f.replaceCommand(); f.onFailure(apps.OnFailureRollback) }, false},
		"other arguments": {nothing, func(f *repairFixture) { f.mainContainer().Args = []string{"--db=mian"} }, false},
		"a delayed start": {nothing, func(f *repairFixture) { f.mainContainer().Command = []string{"sh", "-c", "sleep 5; exec server"} }, false},
		"only a variable": {nothing, func(f *repairFixture) { f.setEnvValue("x") }, false},
		"read-only volume": {func(f *repairFixture) {
			f.setMaxUnavailable(1)
			f.mainContainer().VolumeMounts[0].ReadOnly = true
		}, (*repairFixture).replaceCommand, false},
	} {
		t.Run(name, func(t *testing.T) {
			withRepair(t, c.prepare, func(f *repairFixture) {
				c.release(f)
				f.applyFor(90 * time.Second)
				require.Equal(f, c.isKept, f.keepsRelease(), f.rollout("web").Message)
				require.Contains(f, f.problems(), apps.ProblemReleaseFailed)
			})
		})
	}
}

// A chart's diagnostic mode also removes the probes, so its release is available, and may settle.
func TestFailedServerDoesNotGoBackToARepair(t *testing.T) {
	needs.Long(t)
	for name, duration := range map[string]time.Duration{"on trial": time.Minute, "settled": 15 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			withRecreatedPod(t, nil, func(r *rolloutFixture) {
				r.mountClaim("data")
				r.apply()
				r.mainContainer().Command = []string{"sleep", "infinity"}
				r.applyFor(duration)
				require.Equal(r, apps.ReasonAvailable, r.rollout("web").Reason)

				r.mainContainer().Command = nil
				r.setEnvValue("bad")
				require.Equal(r, "-web-0", r.applyFor(5*time.Minute))
				r.restart()
				require.Empty(r, r.apply())
				require.Contains(r, r.cause(apps.ProblemReleaseFailed), "not rolled back, because the last good revision is a repair")

				r.onFailure(apps.OnFailureRollback)
				require.Equal(r, "+web-0=1", r.apply())
			})
		})
	}
}

func TestReleaseBetweenTwoIdleCommandsIsRolledBack(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.mountClaim("data")
		r.mainContainer().Command = []string{"sleep", "infinity"}
		r.apply()
		r.mainContainer().Command = []string{"tail", "-f", "/dev/null"}
		r.setEnvValue("bad")
		r.apply()
		r.expect(apps.ReasonRolledBack, "web-0=1")
	})
}

func TestEndOfARepairLosesOnlyItsFailedNewSidecar(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.mountClaim("data")
		r.mainContainer().Command = []string{"sleep", "infinity"}
		r.apply()
		r.mainContainer().Command = nil
		r.setSidecarSet("logs", coldUpgradeSpec("app:bad"))
		r.applyFor(3 * time.Minute)
		require.True(r, r.ready("web-0"))
		require.Equal(r, "main=app:1", r.images("web-0"))
		require.Empty(r, r.getPod("web-0").Spec.Containers[0].Command)
	})
}

func TestRepairInASidecarIsNotRolledBack(t *testing.T) {
	needs.Long(t)
	const spec = `selector: {matchLabels: {app: web}}
volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
containers:
- {name: db, image: "db:1", volumeMounts: [{name: data, mountPath: /data, readOnly: %t}], command: %s,
  readinessProbe: {exec: {command: [cat, /ready]}}}`
	for readOnly, want := range map[bool]string{false: "not rolled back, because it is a repair", true: "pods start from the last good"} {
		withRecreatedPod(t, nil, func(r *rolloutFixture) {
			const deadline = `nodelet.dev/progress-deadline-seconds: "60"`
			r.mountClaim("data")
			r.setSidecarSet("db", fmt.Sprintf(spec, readOnly, `[sh, -c, "touch /ready; sleep 86400"]`), deadline)
			r.applyFor(time.Minute)
			r.setSidecarSet("db", fmt.Sprintf(spec, readOnly, `[sleep, "86400"]`), deadline)
			r.apply()
			r.setEnvValue("x") // only a new pod gets another command
			r.applyFor(3 * time.Minute)
			require.Contains(r, r.cause(apps.ProblemReleaseFailed), want)
		})
	}
}
