package agent

import (
	"context"
	"net/netip"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// setSecrets gives web the Secrets env and tls, which have a file of their own. Only env sets $VALUE.
func (r *rolloutFixture) setSecrets(value, certificate string) {
	r.set.Objects, r.mainContainer().EnvFrom = nil, nil
	for _, s := range [][3]string{{"env", "VALUE", value}, {"tls", "CERTIFICATE", certificate}} {
		secret := &corev1.Secret{ObjectMeta: metaOf(s[0]), Data: map[string][]byte{s[1]: []byte(s[2])}}
		secret.Annotations[pod.OriginAnnotation] = "/file/secrets"
		r.set.Objects = append(r.set.Objects, secret)
		source := corev1.EnvFromSource{SecretRef: &corev1.SecretEnvSource{Name: s[0]}}
		r.mainContainer().EnvFrom = append(r.mainContainer().EnvFrom, source)
	}
}

func TestFailedReleaseNamesOnlySecretsWithWhichNothingHasWorked(t *testing.T) {
	needs.Long(t)
	rotate := func(r *rolloutFixture) {
		r.setSecrets("a", "renewed")
		r.apply()
		r.reboot()
		r.advance(2 * time.Minute)
	}
	edit := func(value string) func(*rolloutFixture) {
		return func(r *rolloutFixture) { r.setSecrets(value, "renewed"); r.applyFor(3 * time.Second) }
	}
	for name, tt := range map[string]struct {
		before      []func(*rolloutFixture)
		image, want string
	}{
		"applied before the release":      {[]func(*rolloutFixture){edit("bad")}, "app:2", "Secret env, Secret tls, image app:2"},
		"rotated long ago":                {[]func(*rolloutFixture){rotate}, "app:bad", "image app:bad"},
		"another was rotated long ago":    {[]func(*rolloutFixture){rotate, edit("bad")}, "app:2", "Secret env, image app:2"},
		"edited and edited back":          {[]func(*rolloutFixture){rotate, edit("bad"), edit("a")}, "app:bad", "image app:bad"},
		"the good revision works with it": {[]func(*rolloutFixture){edit("b")}, "app:bad", "image app:bad"},
	} {
		t.Run(name, func(t *testing.T) {
			withRecreatedPod(t, nil, func(r *rolloutFixture) {
				r.setSecrets("a", "first")
				r.applyFor(time.Minute)
				for _, step := range tt.before {
					step(r)
				}
				r.mainContainer().Image = tt.image
				r.applyFor(5 * time.Minute)
				r.restart()
				r.apply()
				require.Contains(r, r.failedRelease().Cause, " ("+tt.want+") has failed")
			})
		})
	}
}

func TestWrongSecretInTheSurgePodAnnouncesTheOutage(t *testing.T) {
	needs.Long(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.Template.Annotations = map[string]string{pod.RestartOnChangeAnnotation: "true"}
		r.mainContainer().ReadinessProbe = readyAfter(1)
		r.setSecrets("a", "first")
		chat := r.openInbox()
		r.setSecrets("bad", "first")
		r.applyFor(3 * time.Minute)
		text := strings.Join(chat.take("chat"), "\n")
		require.Contains(r, text, "the serving pods get the edited Secret env at their next restart")
		require.Contains(r, text, "the release failed in its surge pod, and the previous version never stopped")
		require.Contains(r, text, "Next: correct any wrong value in Secret env; otherwise correct or revert the release")

		r.reboot()
		r.advance(5 * time.Minute)
		text = strings.Join(chat.take("chat"), "\n")
		require.Contains(r, text, "is down\n")
		require.Contains(r, text, "the previous version fails too; no rollback restores a Secret, so the previous version starts with the "+
			"edited Secret env too")
		require.NotContains(r, text, "never stopped")
	})
}

func TestCrashLoopAfterAnEditedSecretNamesIt(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setSecrets("a", "first")
		r.applyFor(time.Minute)
		r.setSecrets("bad", "first")
		r.apply()
		r.reboot()
		r.advance(6 * time.Minute)
		require.Contains(r, r.cause(apps.ProblemUnavailable), "it has not worked since it started with the edited Secret env")
	})
}

var timeOfNextTry = regexp.MustCompile(`the next try comes at (\S+) UTC`)

func TestPreviousVersionThatExitsBeforeItListensIsNotServing(t *testing.T) {
	needs.Long(t)
	var isDamaged atomic.Bool
	f := &serverFixture{}
	refusesDamagedData := func(ctx context.Context, p *fakecri.Process) int {
		if isDamaged.Load() {
			return crashAfter(8*time.Second, 1)(ctx, p)
		}
		return f.program("old")(ctx, p)
	}
	withRecreatedPod(t, map[string]fakecri.Program{"app:old": refusesDamagedData}, func(r *rolloutFixture) {
		f.rolloutFixture = r
		f.listeners = func(context.Context, string) ([]netip.AddrPort, error) {
			if isDamaged.Load() {
				return nil, nil
			}
			return []netip.AddrPort{netip.MustParseAddrPort("0.0.0.0:80")}, nil
		}
		f.restart()
		f.setTargetPort(80)
		service := f.set.Objects
		f.mountClaim("data")
		f.set.Objects = append(f.set.Objects, service...)
		f.release("old", time.Minute)
		isDamaged.Store(true)
		f.release("bad", 30*time.Second)

		failsToo := 0
		for range 8 * 60 {
			f.advance(time.Second)
			status := f.a.Status(f.Context()).Workloads[0].Status
			require.NotContains(f, status.Message, "is serving")
			failsToo += strings.Count(status.Message, "the previous version fails too")
			if at := timeOfNextTry.FindStringSubmatch(status.Message + status.Rollback.Next); at != nil {
				require.GreaterOrEqual(f, at[1], time.Now().UTC().Format(time.TimeOnly))
			}
		}
		require.Greater(f, failsToo, 6*60)
	})
}

func TestAdviceForAFailedBuildIsToPinTheEarlierBuild(t *testing.T) {
	needs.Long(t)
	withFollower(t, "bad", func(r *rolloutFixture) {
		chat := r.openInbox()
		r.findBuild(apps.KeyOf(r.web))
		r.advance(2 * time.Minute)
		text := chat.take("chat")[0]
		require.Regexp(r, "Next: push a corrected build, or name the earlier build in the manifests as app:1@sha256:[0-9a-f]{64};", text)
		require.NotContains(r, text, newBuild)

		r.mainContainer().Image = "app:bad"
		r.applyFor(time.Minute)
		require.Regexp(r, "^correct or revert the release;", r.failedRelease().Remedy)
	})
}

func TestAdviceForAMissedDeadlineDependsOnTheProgram(t *testing.T) {
	needs.Long(t)
	const (
		wait     = "the program still runs, so wait if it is slow or migrates data, and raise progressDeadlineSeconds for the next release; "
		restart  = " and run nodelet restart shop/deployment/web; "
		slow     = "if the program only starts slowly, raise progressDeadlineSeconds" + restart
		unlisted = "if the program is not meant to listen any more, remove its Service"
	)
	for name, tt := range map[string]struct {
		edit func(f *serverFixture)
		want string
	}{
		"long migration": {func(f *serverFixture) {
			f.web.Spec.Template.Spec.Volumes = []corev1.Volume{{
				Name:     "data",
				HostPath: &corev1.HostPathVolumeSource{Path: f.TempDir()},
			}}
			f.mainContainer().VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data"}}
			f.mainContainer().ReadinessProbe = readyAfter(600)
			f.dataChecker.changeFileIn(30 * time.Second)
		}, wait + "otherwise correct the release"},
		"no listener in the surge pod": {func(*serverFixture) {}, wait + unlisted + "; otherwise correct or revert the release"},
		"no listener": {
			func(f *serverFixture) { f.setMaxUnavailable(1) }, slow + unlisted + restart + "otherwise correct or revert the release",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, 1, func(f *serverFixture) {
				f.web.Spec.ProgressDeadlineSeconds = new(int32(60))
				f.applyFor(time.Minute)
				tt.edit(f)
				f.release("silent", 3*time.Minute)
				require.Equal(f, tt.want+"; nodelet status shop/deployment/web shows the log", f.failedRelease().Remedy)
				if !strings.Contains(tt.want, unlisted) {
					return
				}
				f.set.Objects = nil
				f.apply()
				if strings.Contains(tt.want, restart) {
					_, err := f.a.RestartWorkload(f.Context(), "Deployment", "shop", "web")
					require.NoError(f, err)
				}
				f.advance(time.Minute)
				f.expect(apps.ReasonAvailable, "web-0=silent")
			})
		})
	}
}

func TestMigrationThatCrashesAfterItsDeadlineIsNotSaidToRun(t *testing.T) {
	withRecreatedPod(t, map[string]fakecri.Program{"app:migrates": crashAfter(3*time.Minute, 1)}, func(r *rolloutFixture) {
		metav1.SetMetaDataAnnotation(&r.web.ObjectMeta, pod.OnFailureAnnotation, apps.OnFailureHold)
		r.web.Spec.ProgressDeadlineSeconds = new(int32(60))
		r.applyFor(time.Minute)
		r.mainContainer().Image, r.mainContainer().ReadinessProbe = "app:migrates", readyAfter(600)
		r.applyFor(2 * time.Minute)
		require.Contains(r, r.rollout("web").Message, "the program still runs")
		r.advance(2 * time.Minute)
		require.Regexp(r, "^correct the release;", r.failedRelease().Remedy)
	})
}

func TestAdviceForAMovedPortNamesThatPort(t *testing.T) {
	withServer(t, 1, func(f *serverFixture) {
		f.web.Spec.ProgressDeadlineSeconds = new(int32(60))
		f.applyFor(time.Minute)
		f.release("moved", 2*time.Minute)
		for _, text := range []string{f.failedRelease().Remedy, f.rollout("web").Message} {
			require.Contains(f, text, "the pod listened on 0.0.0.0:81, so make it listen on the target port of 0.0.0.0, or correct targetPort")
			require.NotContains(f, text, "remove its Service")
		}
	})
}

func TestAdviceForAProgramThatAProbeStops(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.applyFor(time.Minute)
		r.mainContainer().ReadinessProbe, r.mainContainer().LivenessProbe = readyAfter(600), execProbe("false")
		r.applyFor(3 * time.Minute)
		require.Contains(r, r.failedRelease().Remedy, "give it a startupProbe")
	})
}

func TestAdviceInAnOutageOfADependencyDoesNotBlameTheRelease(t *testing.T) {
	needs.Long(t)
	var isDown atomic.Bool
	needsDatabase := serveIf(func(*fakecri.Process) bool { return !isDown.Load() })
	withRecreatedPod(t, map[string]fakecri.Program{"app:old": needsDatabase, "app:new": needsDatabase}, func(r *rolloutFixture) {
		r.mainContainer().ReadinessProbe = readyAfter(5)
		r.applyImage("old")
		isDown.Store(true)
		r.applyImage("new")
		r.advance(10 * time.Minute)
		require.Regexp(r, "^if both versions keep failing, check what they share", r.failedRelease().Remedy)
	})
}

func TestMessageDuringANewAttemptDoesNotRepeatTheRemedy(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.web.Spec.ProgressDeadlineSeconds = new(int32(60))
		r.applyFor(time.Minute)
		r.mainContainer().ReadinessProbe = readyAfter(300)
		r.applyFor(4 * time.Minute)
		require.Contains(r, r.a.Notices()[0].Latest.Remedy, "run nodelet restart")

		r.web.Spec.ProgressDeadlineSeconds = new(int32(900))
		r.apply()
		_, err := r.a.RestartWorkload(r.Context(), "Deployment", "shop", "web")
		require.NoError(r, err)
		r.advance(time.Minute)
		require.Regexp(r, "^wait for that attempt;", r.a.Notices()[0].Latest.Remedy)
		r.advance(5 * time.Minute)
		r.expect(apps.ReasonAvailable, "web-0=1")
	})
}
