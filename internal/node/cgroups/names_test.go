package cgroups

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/opencontainers/cgroups"
	"github.com/opencontainers/cgroups/fs2"
	"github.com/opencontainers/cgroups/systemd"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestNames(t *testing.T) {
	root := RootName("/a-b/nodelet")
	guaranteed, burstablePod, bestEffortPod := podWithResources("1-2", requirements("1", "1", "1Gi", "1Gi")), podWithResources("1-2", requirements("1", "", "", "")), podWithResources("1-2", requirements("", "", "", ""))
	require.Equal(t, "/a-b/nodelet/pod1-2", PodName(root, guaranteed).Path(Cgroupfs))
	require.Equal(t, "/a-b/nodelet/burstable/pod1-2", PodName(root, burstablePod).Path(Cgroupfs))
	require.Equal(t, "/a-b/nodelet/besteffort/pod1-2", PodName(root, bestEffortPod).Path(Cgroupfs))
	require.Equal(t, "/a_b.slice/a_b-nodelet.slice/a_b-nodelet-burstable.slice/a_b-nodelet-burstable-pod1_2.slice", PodName(root, burstablePod).Path(Systemd))
	require.Equal(t, "/a_b.slice/a_b-nodelet.slice/a_b-nodelet-pod1_2.slice", PodName(root, guaranteed).Path(Systemd))

	c := config(PodName(root, burstablePod), Systemd, nil)
	require.Equal(t, []any{"a_b-nodelet-burstable-pod1_2.slice", "a_b-nodelet-burstable.slice", "", true}, []any{c.Name, c.Parent, c.Path, c.Systemd})
	require.Equal(t, "-.slice", config(RootName("/nodelet"), Systemd, nil).Parent)
	c = config(PodName(root, burstablePod), Cgroupfs, nil)
	require.Equal(t, []any{"", "", "/a-b/nodelet/burstable/pod1-2", false}, []any{c.Name, c.Parent, c.Path, c.Systemd})

	require.Equal(t, "/nodelet", DefaultRoot("/var/lib/nodelet/", "/var/lib/nodelet"))
	require.Regexp(t, "^/nodelet_[0-9a-f]{8}$", DefaultRoot("/srv/nodelet", "/var/lib/nodelet"))
	require.NotEqual(t, DefaultRoot("/srv/b", "/x"), DefaultRoot("/srv/a", "/x"))
}

// Slice paths match systemd's expansion, and can be parsed back to pod names.
func TestSlices(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		part := rapid.StringMatching(`[a-z0-9][a-z0-9-]{0,8}[a-z0-9]`)
		root := Name(rapid.SliceOfN(part, 1, 3).Draw(t, "root"))
		uid := part.Draw(t, "uid")
		for _, class := range qosCgroupNames(root) {
			name := class.Child(podPrefix + uid)
			path, err := systemd.ExpandSlice(name.unit())
			require.NoError(t, err)
			require.Equal(t, path, name.Path(Systemd))
			for _, d := range []Driver{Cgroupfs, Systemd} {
				require.True(t, isPod(class, name.dirName(d), d))
				require.Equal(t, name.Path(d), class.Child(nameComponent(class, name.dirName(d), d)).Path(d))
			}
		}
		require.False(t, isPod(root, root.Child(burstable).dirName(Systemd), Systemd))
		require.False(t, isPod(root, root.Child(burstable).dirName(Cgroupfs), Cgroupfs))
	})
}

// TestUnified writes a pod's limits to a cgroup v2 fixture.
func TestUnified(t *testing.T) {
	cgroups.TestMode = true
	t.Cleanup(func() { cgroups.TestMode = false })
	dir := t.TempDir()
	for file, text := range map[string]string{
		"cgroup.controllers": "cpuset cpu io memory hugetlb pids\n", "memory.current": "1048576\n", "memory.swap.max": "max\n",
		"hugetlb.2MB.max": "max\n", "hugetlb.2MB.rsvd.max": "max\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600))
	}
	v2 := Machine{V2: true, HugepageSizes: []string{"2MB"}}
	p := podWithResources("1", requirements("250m", "500m", "32Mi", "64Mi"))
	write := func(v Values) {
		r := v.resources(v2)
		m, err := fs2.NewManager(config(RootName("/nodelet"), Cgroupfs, r), dir)
		require.NoError(t, err)
		require.NoError(t, m.Set(r))
	}
	files := func() map[string]string {
		got := map[string]string{}
		for _, file := range []string{"cpu.weight", "cpu.max", "memory.max", "pids.max", "hugetlb.2MB.max"} {
			text, err := os.ReadFile(filepath.Join(dir, file))
			require.NoError(t, err)
			got[file] = string(text)
		}
		return got
	}
	write(PodValues(p, podResources(p), Options{PodPidsLimit: 100}, v2))
	require.Equal(t, map[string]string{"cpu.weight": "35", "cpu.max": "50000 100000", "memory.max": "67108864", "pids.max": "100", "hugetlb.2MB.max": "0"}, files())
	p = podWithResources("1", requirements("250m", "", "32Mi", ""))
	write(PodValues(p, podResources(p), Options{PodPidsLimit: 100}, v2))
	require.Equal(t, map[string]string{"cpu.weight": "35", "cpu.max": "max 100000", "memory.max": "max", "pids.max": "100", "hugetlb.2MB.max": "0"}, files())

	require.NoError(t, os.WriteFile(filepath.Join(dir, "memory.current"), []byte("90000000\n"), 0o600))
	p = podWithResources("1", requirements("250m", "500m", "32Mi", "64Mi"))
	r := PodValues(p, podResources(p), Options{PodPidsLimit: 100}, v2).resources(v2)
	m, err := fs2.NewManager(config(RootName("/nodelet"), Cgroupfs, r), dir)
	require.NoError(t, err)
	require.Error(t, m.Set(r), "a limit below the current usage would cause an OOM kill")
}
