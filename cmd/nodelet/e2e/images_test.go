package e2e

import (
	"archive/tar"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// podWithImage returns a sleeping pod with the given image and pull policy.
func podWithImage(name, image, policy string) string {
	return fmt.Sprintf("apiVersion: v1\nkind: Pod\nmetadata: {name: %s}\nspec:\n  terminationGracePeriodSeconds: 0\n  containers:\n"+
		"  - {name: main, image: %q, imagePullPolicy: %s, command: [sleep, \"1000\"]}\n", name, image, policy)
}

// nodeEvents returns the messages of events about the node, by reason.
func (n *node) nodeEvents(reason string) []string {
	var list corev1.EventList
	if err := n.get("/events", &list); err != nil {
		return nil
	}
	var out []string
	for i := range list.Items {
		if e := &list.Items[i]; e.InvolvedObject.Kind == "Node" && e.Reason == reason {
			out = append(out, e.Message)
		}
	}
	return out
}

// podEvents returns the messages of events about a pod, by reason.
func (n *node) podEvents(pod, reason string) string {
	var list corev1.EventList
	if err := n.get("/events", &list); err != nil {
		return ""
	}
	var out []string
	for i := range list.Items {
		if e := &list.Items[i]; e.InvolvedObject.Name == pod && e.Reason == reason {
			out = append(out, e.Message)
		}
	}
	return strings.Join(out, "\n")
}

func (n *node) waiting(pod, reason string) func() bool {
	return func() bool {
		p, ok := n.pods()[pod]
		if !ok || len(p.Status.ContainerStatuses) == 0 {
			return false
		}
		w := p.Status.ContainerStatuses[0].State.Waiting
		return w != nil && w.Reason == reason
	}
}

// TestRealOfflineImages: pods start from archives in the images directory, without a registry.
func TestRealOfflineImages(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		dir := filepath.Join(n.dir, "root", "images")
		require.NoError(t, os.MkdirAll(dir, 0o755))
		put := func(name string, write func(path string)) {
			t.Helper()
			temp := filepath.Join(n.dir, "new.tar")
			write(temp)
			require.NoError(t, os.Rename(temp, filepath.Join(dir, name)))
		}
		put("10-first.tar", func(path string) { dockerArchive(t, path, "offline.invalid/first:1", busybox(t, "first")) })
		put("20-second.tar", func(path string) { ociArchive(t, path, t.TempDir(), "offline.invalid/second:1", busybox(t, "second")) })
		put("15-bad.tar", func(path string) { require.NoError(t, os.WriteFile(path, []byte("no archive"), 0o600)) })
		n.apply("first", podWithImage("first", "offline.invalid/first:1", "Never"))
		n.apply("second", podWithImage("second", "offline.invalid/second:1", "IfNotPresent"))
		n.start()
		n.awaitReady("first")
		n.awaitReady("second")
		for _, pod := range []string{"first", "second"} {
			require.Empty(t, n.podEvents(pod, "Failed"), "no pull is attempted before the import finishes")
			require.Empty(t, n.podEvents(pod, "ErrImageNeverPull"))
		}
		n.eventually("the invalid archive is reported", func() bool { return len(n.nodeEvents("FailedImageImport")) == 1 })
		require.Contains(t, n.nodeEvents("FailedImageImport")[0], filepath.Join(dir, "15-bad.tar")+": cannot import: ")
		imported := n.nodeEvents("ImageImported")
		require.Equal(t, []string{
			"Imported and pinned offline.invalid/first:1 from " + filepath.Join(dir, "10-first.tar"),
			"Imported and pinned offline.invalid/second:1 from " + filepath.Join(dir, "20-second.tar"),
		}, imported)
		list := n.images("ls", "-o", "wide")
		require.Regexp(t, `(?m)^offline.invalid/first +1 +[0-9a-f]+ +\S+ [KM]iB +yes +default/first +sha256:[0-9a-f]+ +10-first.tar$`, list)

		t.Run("an archive that appears later", func(t *testing.T) {
			n.apply("third", podWithImage("third", "offline.invalid/third:1", "Never"))
			n.eventually("third waits", n.waiting("third", "ErrImageNeverPull"))
			put("30-third.tar", func(path string) { dockerArchive(t, path, "offline.invalid/third:1", busybox(t, "third")) })
			n.awaitReady("third")
		})
		t.Run("an agent restart does not repeat imports", func(t *testing.T) {
			n.kill()
			n.start()
			n.awaitReady("third")
			put("15-bad.tar", func(path string) { dockerArchive(t, path, "offline.invalid/good:1", busybox(t, "good")) })
			n.eventually("the corrected archive is imported", func() bool {
				return strings.Contains(n.images("ls"), "offline.invalid/good")
			})
			require.Equal(t, 1, strings.Count(n.log(), "Imported and pinned offline.invalid/first:1"))
		})
		t.Run("an agent restart restores a removed image", func(t *testing.T) {
			n.images("rm", "--force", "offline.invalid/good:1")
			n.kill()
			n.start()
			n.eventually("the image is imported again", func() bool { return strings.Contains(n.images("ls"), "offline.invalid/good") })
		})
	})
}

// images runs a nodelet images subcommand that must succeed.
func (n *node) images(args ...string) string {
	n.t.Helper()
	out, err := n.command(append([]string{"images"}, append(args, "--runtime-endpoint", n.endpoint, "--run-dir", filepath.Join(n.dir, "run"), "--config", n.config())...)...).CombinedOutput()
	require.NoError(n.t, err, string(out))
	return string(out)
}

// TestRealOfflineWithoutContainerd: an agent that starts before containerd imports the archives once containerd is up.
func TestRealOfflineWithoutContainerd(t *testing.T) {
	needs.Isolation(t)
	c := testenv.ForTest(t, testenv.V2)
	n := newNode(t, binary(t), c.Endpoint())
	require.NoError(t, c.Kill9(t.Context()))
	dir := filepath.Join(n.dir, "root", "images")
	require.NoError(t, os.MkdirAll(dir, 0o755))
	dockerArchive(t, filepath.Join(dir, "a.tar"), "offline.invalid/a:1", busybox(t, "a"))
	n.apply("a", podWithImage("a", "offline.invalid/a:1", "Never"))
	n.start()
	n.eventually("the agent responds", func() bool { return n.get("/pods", &corev1.PodList{}) == nil })
	require.Empty(t, n.nodeEvents("FailedImageImport"))
	require.NoError(t, c.Restart(t.Context()))
	n.awaitReady("a")
}

func dockerConfig(entries map[string]string) string {
	var auths []string
	for registry, user := range entries {
		auths = append(auths, fmt.Sprintf("%q: {\"auth\": %q}", registry, base64.StdEncoding.EncodeToString([]byte(user))))
	}
	return `{"auths": {` + strings.Join(auths, ", ") + "}}"
}

// TestRealRegistryCredentials: two registries, each with its own user, through
// a docker config file that is corrected while the agent runs.
func TestRealRegistryCredentials(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		one, two := privateRegistry(t, "one:right"), privateRegistry(t, "two:right")
		file := filepath.Join(n.dir, "docker.json")
		write := func(entries map[string]string) {
			require.NoError(t, os.WriteFile(file, []byte(dockerConfig(entries)), 0o600))
		}
		write(map[string]string{one: "one:right", two: "two:hunter2"})
		n.configure("registryConfigFiles: [" + file + "]\n")
		n.start()
		n.apply("one", podWithImage("one", one+"/shop/web:1", "Always"))
		n.apply("two", podWithImage("two", two+"/shop/web:1", "Always"))
		n.awaitReady("one")
		n.eventually("two waits", n.waiting("two", "ImagePullBackOff"))
		n.eventually("the failure is reported", func() bool { return n.podEvents("two", "Failed") != "" })
		failure := n.podEvents("two", "Failed")
		require.Contains(t, failure, fmt.Sprintf("registry %s refused the credentials of %s (entry %q)", two, file, two))
		require.NotContains(t, failure+n.log(), "hunter2")
		write(map[string]string{one: "one:right", two: "two:right"})
		n.awaitReady("two")

		t.Run("no credentials", func(t *testing.T) {
			write(map[string]string{one: "one:right"})
			n.apply("third", podWithImage("third", two+"/shop/other:1", "Always"))
			n.eventually("third waits", n.waiting("third", "ImagePullBackOff"))
			n.eventually("the failure is reported", func() bool { return n.podEvents("third", "Failed") != "" })
			require.Contains(t, n.podEvents("third", "Failed"), "no credentials for registry "+two+" are configured")
		})
		t.Run("a broken file", func(t *testing.T) {
			require.NoError(t, os.WriteFile(file, []byte("{"), 0o644))
			require.NoError(t, os.Chmod(file, 0o644))
			n.apply("fourth", podWithImage("fourth", one+"/shop/other:1", "Always"))
			n.awaitReady("fourth") // with the last valid credentials
			require.Contains(t, strings.Join(n.nodeEvents("RegistryCredentialsInvalid"), "\n"), "cannot read the registry credentials of "+file)
			require.Contains(t, strings.Join(n.nodeEvents("RegistryCredentialsExposed"), "\n"), "chmod 600 "+file)
		})
	})
}

// TestRealPullSecrets: a pod pulls with its imagePullSecret, which may be created later. A pod without the credentials
// cannot use the pulled image (INV-18).
func TestRealPullSecrets(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		registry := privateRegistry(t, "bob:right")
		n.start()
		with := strings.Replace(podWithImage("with", registry+"/shop/web:1", "IfNotPresent"), "spec:", "spec:\n  imagePullSecrets: [{name: login}]", 1)
		n.apply("with", with)
		n.eventually("the pull backs off", n.waiting("with", "ImagePullBackOff"))
		n.eventually("the missing Secret is reported", func() bool {
			return strings.Contains(n.podEvents("with", "FailedToRetrieveImagePullSecret"), "there is no Secret default/login")
		})
		secret, err := json.Marshal(corev1.Secret{
			APIVersion: "v1", Kind: "Secret", Name: "login",
			Type: corev1.SecretTypeDockerConfigJson, StringData: map[string]string{corev1.DockerConfigJsonKey: dockerConfig(map[string]string{registry: "bob:right"})},
		})
		require.NoError(t, err)
		n.apply("login", string(secret))
		n.awaitReady("with")
		n.apply("without", podWithImage("without", registry+"/shop/web:1", "IfNotPresent"))
		n.eventually("the pod without credentials waits", n.waiting("without", "ImagePullBackOff"))
		require.NotContains(t, n.log(), "right")
	})
}

// privateRegistry starts a registry that requires the credentials "name:password", and returns its address.
func privateRegistry(t *testing.T, user string) string {
	t.Helper()
	registry, err := testenv.NewRegistry(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, registry.Close()) })
	name, password, _ := strings.Cut(user, ":")
	for _, repository := range []string{"shop/web", "shop/other"} {
		_, err = registry.Push(t.Context(), repository+":1", busybox(t, registry.Address()+repository))
		require.NoError(t, err)
		registry.RequireAuth(repository, name, password)
	}
	return registry.Address()
}

// TestRealCredentialProvider pulls with a kubelet credential provider plugin.
func TestRealCredentialProvider(t *testing.T) {
	needs.Isolation(t)
	forEachRuntime(t, func(t *testing.T, c *testenv.Containerd, bin string) {
		t.Helper()
		n := newNode(t, bin, c.Endpoint())
		registry := privateRegistry(t, "plugin:right")
		bins := filepath.Join(n.dir, "bin")
		require.NoError(t, os.MkdirAll(bins, 0o755))
		script := func(text string) {
			t.Helper()
			temp := filepath.Join(n.dir, "new")
			require.NoError(t, os.WriteFile(temp, []byte("#!/bin/sh\n"+text), 0o600))
			require.NoError(t, os.Chmod(temp, 0o755))
			require.NoError(t, os.Rename(temp, filepath.Join(bins, "vault")))
		}
		providers := filepath.Join(n.dir, "providers.yaml")
		require.NoError(t, os.WriteFile(providers, fmt.Appendf(nil, `
apiVersion: kubelet.config.k8s.io/v1
kind: CredentialProviderConfig
providers:
- name: vault
  apiVersion: credentialprovider.kubelet.k8s.io/v1
  matchImages: [%q]
  defaultCacheDuration: 1h
  args: [get]
  env: [{name: WHO, value: plugin}]
`, registry), 0o600))
		n.configure("imageCredentialProviderConfigFile: " + providers + "\nimageCredentialProviderBinDir: " + bins + "\n")
		n.start()
		n.eventually("the missing plugin is reported", func() bool {
			return strings.Contains(strings.Join(n.nodeEvents("CredentialProviderInvalid"), "\n"), "cannot run credential provider vault at "+bins+"/vault")
		})
		script("echo the vault is sealed >&2; exit 1\n")
		n.apply("web", podWithImage("web", registry+"/shop/web:1", "Always"))
		n.eventually("web waits", n.waiting("web", "ImagePullBackOff"))
		n.eventually("the failure is reported", func() bool { return strings.Contains(n.podEvents("web", "Failed"), "the vault is sealed") })
		script(`cat > ` + n.dir + `/request
cat <<EOF
{"apiVersion": "credentialprovider.kubelet.k8s.io/v1", "kind": "CredentialProviderResponse", "cacheKeyType": "Registry",
 "auth": {"` + registry + `": {"username": "$WHO", "password": "right"}}}
EOF
`)
		n.awaitReady("web")
		request, err := os.ReadFile(filepath.Join(n.dir, "request"))
		require.NoError(t, err)
		require.Contains(t, string(request), `"image":"`+registry+`/shop/web"`)
		script("exit 1\n") // not called: the response is cached for an hour
		n.apply("other", podWithImage("other", registry+"/shop/other:1", "Always"))
		n.awaitReady("other")
	})
}

// dockerArchive writes an archive in the format of docker save.
func dockerArchive(t require.TestingT, path, ref string, image v1.Image) {
	tag, err := name.NewTag(ref)
	require.NoError(t, err)
	require.NoError(t, tarball.WriteToFile(path, tag, image))
}

// ociArchive writes an OCI layout; an empty ref leaves the image without a name.
func ociArchive(t require.TestingT, path, dir, ref string, image v1.Image) {
	p, err := layout.Write(dir, empty.Index)
	require.NoError(t, err)
	annotations := map[string]string{}
	if ref != "" {
		annotations["org.opencontainers.image.ref.name"] = ref
	}
	require.NoError(t, p.AppendImage(image, layout.WithAnnotations(annotations)))
	file, err := os.Create(path)
	require.NoError(t, err)
	w := tar.NewWriter(file)
	require.NoError(t, w.AddFS(os.DirFS(dir)))
	require.NoError(t, w.Close())
	require.NoError(t, file.Close())
}

func busybox(t *testing.T, version string) v1.Image {
	t.Helper()
	image, err := testenv.Busybox(t.Context(), version)
	require.NoError(t, err)
	return image
}

// TestRealImagesScripts runs the commands against containerd: see
// testdata/images.
func TestRealImagesScripts(t *testing.T) {
	needs.Isolation(t)
	path := pathWithBinary(t)
	for _, f := range testenv.Flavors(t) {
		t.Run(string(f), func(t *testing.T) {
			c := testenv.ForTest(t, f)
			web, oci, nameless := busybox(t, "web"), busybox(t, "oci"), busybox(t, "nameless")
			t.Run("scripts", func(t *testing.T) {
				testscript.Run(t, testscript.Params{
					Dir: filepath.Join("testdata", "images"),
					Setup: func(e *testscript.Env) error {
						e.Setenv("PATH", path)
						e.Setenv("NODELET_RUNTIME_ENDPOINT", c.Endpoint())
						dockerArchive(t, filepath.Join(e.WorkDir, "docker.tar"), "web:1", web)
						ociArchive(t, filepath.Join(e.WorkDir, "oci.tar"), t.TempDir(), "site.local/oci:1", oci)
						ociArchive(t, filepath.Join(e.WorkDir, "nameless.tar"), t.TempDir(), "", nameless)
						whole, err := os.ReadFile(filepath.Join(e.WorkDir, "docker.tar"))
						if err != nil {
							return err
						}
						if err := os.WriteFile(filepath.Join(e.WorkDir, "cut.tar"), whole[:len(whole)/2], 0o600); err != nil {
							return err
						}
						return os.WriteFile(filepath.Join(e.WorkDir, "commands.tar"), bytes.Repeat([]byte("no tar\n"), 1000), 0o600)
					},
					Cmds: map[string]func(*testscript.TestScript, bool, []string){"exits": testenv.ExitsWith},
				})
			})
		})
	}
}
