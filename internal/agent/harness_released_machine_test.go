package agent

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/agent/listeners"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/references"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/source/checkpoint"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// recordedRuntime is the content of NAME.runtime.json.gz: what the runtime held when the agent that wrote NAME.db.gz stopped.
type recordedRuntime struct {
	StoppedAt pod.Timestamp `json:"stoppedAt"`
	// ManifestDir and AgentDir are the paths on the recording machine. AgentDir held the root and log directories.
	ManifestDir string `json:"manifestDir"`
	AgentDir    string `json:"agentDir"`
	// JoinsCluster means that the agent ran as the kubelet of a cluster, and HasPullFallback that its imagePullFallback was Local.
	JoinsCluster    bool `json:"joinsCluster,omitempty"`
	HasPullFallback bool `json:"pullFallback,omitempty"`

	Images []string `json:"images"`
	// PullErrors has the registry's answer for each image that could not be pulled.
	PullErrors map[string]string `json:"pullErrors,omitempty"`
	Steps      []runtimeStep     `json:"steps"`
	// ClaimDirs has the identity of the directory of each claim and each copy, by NAMESPACE/NAME.
	ClaimDirs map[string]string `json:"claimDirs,omitempty"`

	imageVolumes map[string]map[string]string // see releasedImageVolumes
}

// runtimeStep starts or stops the sandbox or container ID. A step without a configuration and an exit code stops a sandbox.
type runtimeStep struct {
	At        time.Time                    `json:"at"`
	ID        string                       `json:"id"`
	Sandbox   *runtimeapi.PodSandboxConfig `json:"sandbox,omitempty"`
	Container *runtimeapi.ContainerConfig  `json:"container,omitempty"`
	SandboxID string                       `json:"sandboxID,omitempty"` // of Container
	ExitCode  *int32                       `json:"exitCode,omitempty"`
}

// recordedFile is an entry of NAME.files.json.gz: a file or a directory below the root directory of the agent that wrote NAME.db.gz.
type recordedFile struct {
	Path    string      `json:"path"`
	Mode    fs.FileMode `json:"mode"`
	GID     int         `json:"gid"`
	Content string      `json:"content"`
}

// recordedFiles returns nil for the releases before v0.6.0, whose recordings have no files.
func recordedFiles(t *testing.T, release, name string) (files []recordedFile) {
	t.Helper()
	if path := filepath.Join("testdata", release, name+".files.json.gz"); filetree.Exists(path) {
		require.NoError(t, json.Unmarshal(gunzipFile(t, path), &files))
	}
	return files
}

// releasedDigest returns the name that v0.6.0 gives a claim's path, and a pod's key, in the marker of a claim that is set up. The
// format is repeated here, because later versions must recognize the markers.
func releasedDigest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

// restoreFiles creates the recorded files. It does not restore their groups, which a user namespace may lack.
func (s *testAgent) restoreFiles(recorded recordedRuntime, files []recordedFile) {
	s.Helper()
	var moves []string
	for claim := range recorded.ClaimDirs {
		moves = append(moves, releasedDigest(filepath.Join(recorded.AgentDir, "root/claims", claim)),
			releasedDigest(filepath.Join(s.cfg.RootDirectory, "claims", claim)))
	}
	move := strings.NewReplacer(moves...)
	for _, f := range files {
		path := filepath.Join(s.cfg.RootDirectory, move.Replace(f.Path))
		if f.Mode.IsDir() {
			require.NoError(s, os.MkdirAll(path, 0o700))
		} else {
			require.NoError(s, os.WriteFile(path, []byte(f.Content), 0o600))
		}
		require.NoError(s, os.Chmod(path, f.Mode))
	}
}

// releasedImageVolumes returns the VOLUMEs of the recorded images, by image.
func releasedImageVolumes(t *testing.T, release string) map[string]map[string]string {
	t.Helper()
	if release != "v0.6.0" {
		return nil
	}
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "seed"), nil, 0o600))
	return map[string]map[string]string{"docker.io/library/db:1": {"/data/db": dir}}
}

// releasedPrograms returns the programs of the recorded images that end by themselves. All others run until they are stopped.
func releasedPrograms() map[string]fakecri.Program {
	exit := func(after time.Duration, code int) fakecri.Program {
		return func(_ context.Context, p *fakecri.Process) int { p.Sleep(after); return code }
	}
	crash, task := exit(500*time.Millisecond, 1), exit(5*time.Second, 0)
	return map[string]fakecri.Program{
		"app:bad": crash, "side:bad": crash, "task:bad": crash, "app:migrates": exit(15*time.Second, 1),
		"task:1": task, "task:2": task, "task:3": task,
	}
}

// releasedListeners simulates the TCP sockets of the replayed containers, by ID, and of those that the agent creates. Only the images
// server:* listen, on port 80, and only if no command replaces their program.
func (s *testAgent) releasedListeners(replayed map[string]*runtimeapi.ContainerConfig) listeners.Reader {
	return func(_ context.Context, id string) ([]netip.AddrPort, error) {
		created := replayed[id]
		if created == nil {
			for _, c := range s.calls("CreateContainer", "") {
				if c.ID == id {
					created = c.Request.(*runtimeapi.CreateContainerRequest).GetConfig()
				}
			}
		}
		if !strings.HasPrefix(created.GetImage().GetUserSpecifiedImage(), "server:") || len(created.GetCommand()) > 0 {
			return nil, nil
		}
		return []netip.AddrPort{netip.AddrPortFrom(netip.IPv4Unspecified(), 80)}, nil
	}
}

// joinCluster makes the next agent the kubelet of a cluster, whose pods the test sends. The kubeconfig does not exist, so the agent
// connects to no API server.
func (s *testAgent) joinCluster() {
	s.cfg.Kubeconfig = filepath.Join(s.cfg.RootDirectory, "kubeconfig")
	s.cfg.SetRunsAsKubelet(true)
	s.sourceNames = []string{objects.FileSource, pod.ClusterSource}
}

// closeReporter stops the goroutine of the status reporter's queue, which would outlive the bubble. Only Run stops that goroutine, and
// an agent that has not connected never calls Run.
func (s *testAgent) closeReporter() {
	s.Helper()
	noDial := func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
	client, err := kubeclient.New(&rest.Config{Host: "cluster.invalid", Dial: noDial}, "test")
	require.NoError(s, err)
	ctx, cancel := context.WithCancel(s.Context())
	cancel()
	require.NoError(s, s.a.membership.reporter.Run(ctx, client, s.a.events, 0, func(uint64) {}))
}

// storedClusterPods returns the cluster's pods in a state file, as the API server has sent them.
func storedClusterPods(t *testing.T, state string) (pods []*corev1.Pod) {
	t.Helper()
	for _, value := range dumpState(t, state)["instances"] {
		var instance struct{ User *corev1.Pod }
		require.NoError(t, json.Unmarshal([]byte(value), &instance))
		if instance.User != nil && pod.FromCluster(instance.User) {
			pods = append(pods, instance.User)
		}
	}
	return pods
}

// withUpgradedMachine runs a test against today's agent as it takes over from a release, without a reboot. The agent finds
// the state file, the containers, the files and the manifests that the release left. It has just received those manifests, which are
// passed to the test, and s.calls has only its own calls. The node of a cluster has also received the same pods again.
func withUpgradedMachine(t *testing.T, release, name string, test func(s *testAgent, manifests objects.Set)) {
	t.Helper()
	unshare.Require(t)
	var recorded recordedRuntime
	require.NoError(t, json.Unmarshal(gunzipFile(t, filepath.Join("testdata", release, name+".runtime.json.gz")), &recorded))
	recorded.imageVolumes = releasedImageVolumes(t, release)
	state, files := unpackReleaseFixture(t, release, name), recordedFiles(t, release, name)
	dir := unpackManifests(t, filepath.Join("testdata", release, name+".yaml"))
	rewriteState(t, state, strings.NewReplacer(recorded.ManifestDir, dir).Replace)
	manifests, clusterPods := readManifests(t, dir, state), storedClusterPods(t, state)

	withAgent(t, fakecri.Options{Programs: releasedPrograms()}, fileSource, func(s *testAgent) {
		s.stop()
		s.restoreFiles(recorded, files)
		moves := []string{recorded.AgentDir, filepath.Dir(s.cfg.RootDirectory), recorded.StoppedAt.BootID, s.clock.Now().BootID}
		ids := s.replay(recorded, strings.NewReplacer(append(moves, recorded.ManifestDir, dir)...))
		for recordedID, id := range ids {
			moves = append(moves, recordedID, id)
		}
		for claim, recordedID := range recorded.ClaimDirs {
			claimDir := filepath.Join(s.cfg.RootDirectory, "claims", claim)
			require.NoError(s, os.MkdirAll(claimDir, 0o700))
			moves = append(moves, recordedID, releasedDirIdentity(s, claimDir))
		}
		move, shift := strings.NewReplacer(moves...), s.clock.Now().Boot-recorded.StoppedAt.Boot
		rewriteState(s, state, func(text string) string { return shiftBootClock(s, move.Replace(text), shift) })
		require.NoError(s, os.Rename(state, filepath.Join(s.cfg.RootDirectory, stateFile)))

		replayed := map[string]*runtimeapi.ContainerConfig{}
		for _, step := range recorded.Steps {
			if step.Container != nil {
				replayed[ids[step.ID]] = step.Container
			}
		}
		s.listeners = s.releasedListeners(replayed) // only the recorded Services count
		if recorded.HasPullFallback {
			s.cfg.ImagePullFallback = config.PullFallbackLocal
		}
		if recorded.JoinsCluster {
			s.joinCluster()
		}
		s.start()
		s.sendSet(manifests)
		if recorded.JoinsCluster {
			defer s.closeReporter()
			require.NotEmpty(s, clusterPods)
			s.send(pod.ClusterSource, clusterPods...)
		}
		test(s, manifests)
		s.removeAllPods()
	})
}

// replay repeats the steps at their recorded times, and waits until the time at which the recorded agent stopped. It returns
// the new ID of each sandbox and container by its recorded ID. move adapts the configurations to this machine.
func (s *testAgent) replay(recorded recordedRuntime, move *strings.Replacer) map[string]string {
	s.Helper()
	ctx, ids := s.Context(), map[string]string{}
	for _, image := range recorded.Images {
		s.cri.SetImage(fakecri.Image{Ref: image, Present: true, Volumes: recorded.imageVolumes[image]})
	}
	for image, answer := range recorded.PullErrors {
		s.cri.SetImage(fakecri.Image{Ref: image, Present: slices.Contains(recorded.Images, image), PullError: errors.New(answer)})
	}
	text, err := json.Marshal(recorded.Steps)
	require.NoError(s, err)
	var steps []runtimeStep
	require.NoError(s, json.Unmarshal([]byte(move.Replace(string(text))), &steps))
	for _, step := range steps {
		s.advance(time.Until(step.At))
		switch {
		case step.Sandbox != nil:
			require.NoError(s, os.MkdirAll(step.Sandbox.GetLogDirectory(), 0o700))
			created, err := s.cri.RunPodSandbox(ctx, &runtimeapi.RunPodSandboxRequest{Config: step.Sandbox})
			require.NoError(s, err)
			ids[step.ID] = created.GetPodSandboxId()
		case step.Container != nil:
			created, err := s.cri.CreateContainer(ctx, &runtimeapi.CreateContainerRequest{PodSandboxId: ids[step.SandboxID], Config: step.Container})
			require.NoError(s, err)
			ids[step.ID] = created.GetContainerId()
			_, err = s.cri.StartContainer(ctx, &runtimeapi.StartContainerRequest{ContainerId: ids[step.ID]})
			require.NoError(s, err)
		case step.ExitCode != nil:
			_ = s.cri.Exit(ids[step.ID], *step.ExitCode, "") // fails if the program has just exited by itself
		default:
			_, err := s.cri.StopPodSandbox(ctx, &runtimeapi.StopPodSandboxRequest{PodSandboxId: ids[step.ID]})
			require.NoError(s, err)
		}
	}
	s.advance(time.Until(recorded.StoppedAt.Wall))
	return ids
}

// releasedDirIdentity returns the identity that v0.4.0 stores for a directory: its inode number and its birth time. The format is
// repeated here, because later versions must recognize the stored identities.
func releasedDirIdentity(tb testing.TB, dir string) string {
	tb.Helper()
	var stx unix.Statx_t
	require.NoError(tb, unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_INO|unix.STATX_BTIME, &stx))
	if stx.Mask&unix.STATX_BTIME == 0 {
		stx.Btime = unix.StatxTimestamp{}
	}
	return fmt.Sprintf("%d/%d.%d", stx.Ino, stx.Btime.Sec, stx.Btime.Nsec)
}

// shiftBootClock moves the stored readings of the boot clock, which depend on the uptime of the machine that runs the test.
func shiftBootClock(tb testing.TB, text string, shift time.Duration) string {
	tb.Helper()
	const field = `"boot":`
	return bootClockReading.ReplaceAllStringFunc(text, func(match string) string {
		reading, err := strconv.ParseInt(strings.TrimPrefix(match, field), 10, 64)
		require.NoError(tb, err)
		return fmt.Sprint(field, reading+int64(shift))
	})
}

var bootClockReading = regexp.MustCompile(`"boot":[1-9]\d*`) // 0 belongs to a timestamp that is not set

// rewriteState edits every key and value of a state file as text, so that today's types do not touch the recorded content.
func rewriteState(tb testing.TB, path string, edit func(string) string) {
	tb.Helper()
	db, err := bbolt.Open(path, 0o600, nil)
	require.NoError(tb, err)
	var rewrite func(name []byte, b *bbolt.Bucket) error
	rewrite = func(_ []byte, b *bbolt.Bucket) error {
		entries := map[string]string{}
		err := b.ForEach(func(k, v []byte) error {
			if v == nil {
				return rewrite(k, b.Bucket(k))
			}
			entries[string(k)] = string(v)
			return nil
		})
		for key, value := range entries {
			require.NoError(tb, b.Delete([]byte(key)))
			require.NoError(tb, b.Put([]byte(edit(key)), editValue(tb, value, edit)))
		}
		return err
	}
	require.NoError(tb, db.Update(func(tx *bbolt.Tx) error { return tx.ForEach(rewrite) }))
	require.NoError(tb, db.Close())
}

func editValue(tb testing.TB, value string, edit func(string) string) []byte {
	tb.Helper()
	object, isObject := decodeStoredObject(value)
	if !isObject {
		return []byte(edit(value))
	}
	object.Raw = []byte(edit(string(object.Raw)))
	edited, err := json.Marshal(object)
	require.NoError(tb, err)
	return edited
}

// unpackManifests writes each part of a file that begins with the line "--- # NAME" to the file NAME of a new directory.
func unpackManifests(t *testing.T, path string) (dir string) {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	dir = t.TempDir()
	for _, part := range strings.Split(string(text), "--- # ")[1:] {
		name, manifest, _ := strings.Cut(part, "\n")
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(manifest), 0o600))
	}
	return dir
}

// readManifests returns the first set that the file source sends to an agent with a state file. That source watches its
// directory, so it cannot run in a synctest bubble.
func readManifests(t *testing.T, dir, state string) objects.Set {
	t.Helper()
	db, err := store.Open(state)
	require.NoError(t, err)
	instances, err := db.All()
	require.NoError(t, err)
	stored := checkpoint.Open(db, objects.NewCache())
	lastGood := stored.LastGood(instances)
	require.NoError(t, db.Close())

	files := &source.File{Path: dir, LastGood: lastGood[objects.FileSource], CheckReferences: references.Checker{}.Broken}
	ctx, cancel := context.WithCancel(t.Context())
	sets, done := make(chan objects.Set), make(chan error)
	go func() { done <- files.Run(ctx, sets) }()
	set := <-sets
	cancel()
	require.NoError(t, <-done)
	return set
}
