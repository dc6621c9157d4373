package storage

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime"
)

type mounts = []corev1.VolumeMount

// newChecker returns a Checker for one container, whose image has the VOLUME /var/db/data.
func newChecker(list mounts) *Checker {
	r := &podsync.Report{Pod: &corev1.Pod{}, Observed: pod.Observation{Containers: []pod.Container{{ID: "1", Name: "db"}}}}
	r.Pod.UID, r.Pod.Spec.Containers = "uid", []corev1.Container{{Name: "db", VolumeMounts: list}}
	r.Pod.Spec.Volumes = []corev1.Volume{
		{Name: "claim", PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{}},
		{Name: "host", HostPath: &corev1.HostPathVolumeSource{}},
		{Name: "scratch", EmptyDir: &corev1.EmptyDirVolumeSource{}},
	}
	return &Checker{
		NodeDirs: []string{"/root"}, ImagesDir: func(context.Context) (string, error) { return "/images", nil },
		Pods: func() []*podsync.Report { return []*podsync.Report{r} },
		Mounts: func(context.Context, string) (runtime.ContainerMounts, error) {
			return runtime.ContainerMounts{Requested: map[string]string{"/var/db": "/share"}, Anonymous: map[string]string{"/var/db/data": "/anonymous"}}, nil
		},
	}
}

func TestAnonymousVolumeHidesOnlyTheDurableMountAroundIt(t *testing.T) {
	for name, tt := range map[string]struct {
		mounts mounts
		hidden string // VOLUME:SUBPATH
	}{
		"claim":             {mounts{{Name: "claim", MountPath: "/var/db"}}, "claim:data"},
		"subPath":           {mounts{{Name: "claim", MountPath: "/var/db", SubPath: "pg"}}, "claim:pg/data"},
		"unclean path":      {mounts{{Name: "host", MountPath: "var/"}}, "host:db/data"},
		"claim in emptyDir": {mounts{{Name: "scratch", MountPath: "/var"}, {Name: "claim", MountPath: "/var/db"}}, "claim:data"},
		"emptyDir in claim": {mounts{{Name: "claim", MountPath: "/var"}, {Name: "scratch", MountPath: "/var/db"}}, ""},
		"read-only":         {mounts{{Name: "claim", MountPath: "/var/db", ReadOnly: true}}, ""},
		"common prefix":     {mounts{{Name: "claim", MountPath: "/var/d"}}, ""},
		"claim in VOLUME":   {mounts{{Name: "claim", MountPath: "/var/db/data/main"}}, ""},
	} {
		c := newChecker(tt.mounts)
		c.InspectContainers(t.Context())
		var want []problems.Mount
		if volume, subPath, isHidden := strings.Cut(tt.hidden, ":"); isHidden {
			want = []problems.Mount{{Container: "db", Path: "/var/db/data", HostPath: "/anonymous", Volume: volume, SubPath: subPath}}
		}
		require.Equal(t, want, c.Faults().Hiding["uid"], name)
	}
}

func TestContainerIsInspectedUntilTheRuntimeAnswers(t *testing.T) {
	c := newChecker(mounts{{Name: "claim", MountPath: "/var/db"}})
	calls, answer := 0, c.Mounts
	c.Mounts = func(ctx context.Context, id string) (runtime.ContainerMounts, error) {
		if calls++; calls == 1 {
			return runtime.ContainerMounts{}, errors.New("unavailable")
		}
		return answer(ctx, id)
	}
	for range 5 {
		c.InspectContainers(t.Context())
	}
	require.Equal(t, 2, calls)
	require.NotEmpty(t, c.Faults().Hiding)

	c.Pods = func() []*podsync.Report { return nil }
	c.InspectContainers(t.Context())
	require.Empty(t, c.Faults().Hiding)
}

func TestHungShareKeepsItsAnswerAndDelaysOneCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, serverIsBack := newChecker(mounts{{Name: "host", MountPath: "/var/db"}}), make(chan struct{})
		defer close(serverIsBack)
		var probes atomic.Int32
		c.IsReadOnly = func(path string, _ *SurvivedErrors) bool {
			if path == "/share" && probes.Add(1) > 1 {
				<-serverIsBack
			}
			return path != "/root"
		}
		c.InspectContainers(t.Context())
		begin := time.Now()
		for range 5 {
			c.CheckDisks(t.Context())
		}
		require.Equal(t, diskTimeout, time.Since(begin))
		require.EqualValues(t, 2, probes.Load())
		require.Equal(t, []string{"/images"}, c.Faults().ReadOnlyDirs)
		require.Len(t, c.Faults().ReadOnly["uid"], 1)
	})
}

func TestOnlyDirectoriesOfAReadOnlyMountCount(t *testing.T) {
	if !unshare.Test(t, unshare.Mounts) {
		return
	}
	dir := t.TempDir()
	require.NoError(t, unix.Mount("tmpfs", dir, "tmpfs", 0, ""))
	defer func() { require.NoError(t, unix.Unmount(dir, 0)) }()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "localtime"), nil, 0o600))
	require.False(t, IsReadOnly(dir, &SurvivedErrors{}))
	require.NoError(t, unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	require.True(t, IsReadOnly(dir, &SurvivedErrors{}))
	for _, path := range []string{filepath.Join(dir, "localtime"), filepath.Join(dir, "missing"), "/sys/fs/cgroup"} {
		require.False(t, IsReadOnly(path, &SurvivedErrors{}), path)
	}
}

func TestOnlyRunningContainerKeepsAFormerDisk(t *testing.T) {
	c := newChecker(mounts{
		{Name: "host", MountPath: "/photos", SubPath: "photos"},
		{Name: "host", MountPath: "/same"},
		{Name: "host", MountPath: "/follows", MountPropagation: new(corev1.MountPropagationHostToContainer)},
		{Name: "scratch", MountPath: "/scratch"},
	})
	c.IsReadOnly = func(string, *SurvivedErrors) bool { return false }
	c.VolumePath = func(*corev1.Pod, string) string { return "/mnt" }
	c.IsOnOtherDevice = func(_ string, device uint64) bool { return device != 2 }
	c.Devices = func(context.Context, string) (map[string]uint64, error) {
		return map[string]uint64{"/photos": 1, "/same": 2, "/follows": 1, "/scratch": 1}, nil
	}
	check := func(state pod.State) []problems.Mount {
		c.Pods()[0].Observed.Containers[0].State = state
		c.InspectContainers(t.Context())
		c.CheckDisks(t.Context())
		return c.Faults().OnFormerDisk["uid"]
	}
	require.Empty(t, check(pod.StateCreated))
	require.Equal(t, []problems.Mount{{Container: "db", Volume: "host", Path: "/photos", HostPath: "/mnt/photos"}}, check(pod.StateRunning))
	require.Empty(t, check(pod.StateExited))
}
