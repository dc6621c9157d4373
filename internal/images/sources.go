package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/images/credentials"
	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/images/pullprogress"
	"nodelet.dev/nodelet/internal/images/pullrecords"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/runtime"
)

// archivesDir is the name of the directory of image archives in the root directory.
const archivesDir = "images"

// Options are shared by PullHooks and Manager.
type Options struct {
	Config  *config.Current
	Store   *store.Store
	Objects *objects.Cache
	Events  *events.Log
	Now     func() pod.Timestamp
	// FakeRuntime means that the runtime is an in-process fake without containerd's own API.
	FakeRuntime bool
}

// PullHooks provides registry credentials, image archives and pull records to the CRI client. It implements
// runtime.ImageAccess.
type PullHooks struct {
	Options
	*Downloads
	keyring  *credentials.Keyring
	archives *local.Directory // nil with a fake runtime
	records  *pullrecords.Manager
	pins     pins
	progress *pullprogress.Watcher
}

// NewPullHooks loads the credentials and the pull records. Invalid credentials are reported as node events.
func NewPullHooks(o Options) *PullHooks {
	h := &PullHooks{Options: o}
	h.Downloads = &Downloads{Connect: h.connect}
	c := o.Config.Load()
	h.keyring = newKeyring(c, func(reason, message string) { o.Events.Node(corev1.EventTypeWarning, reason, message) })
	records, err := pullrecords.Open(o.Store, o.Store.Async(), o.Now)
	if err != nil {
		klog.ErrorS(err, "Cannot load all image pull records; the affected images will be pulled again")
	}
	h.records, h.pins = records, pins{o.Store, h.connect}
	h.progress = pullprogress.New(h.watchPulls)
	if !o.FakeRuntime {
		h.archives = h.newArchives(filepath.Join(c.RootDirectory, archivesDir))
	}
	return h
}

func newKeyring(c *config.Configuration, warn func(reason, message string)) *credentials.Keyring {
	return credentials.New(credentials.Options{
		Files: registryFiles(c), ProviderConfigFile: c.ImageCredentialProviderConfigFile, ProviderBinDir: c.ImageCredentialProviderBinDir,
		Warn: warn,
	})
}

// registryFiles returns the docker config files. The defaults are the kubelet's.
func registryFiles(c *config.Configuration) []string {
	if len(c.RegistryConfigFiles) > 0 {
		return c.RegistryConfigFiles
	}
	return []string{filepath.Join(c.RootDirectory, "config.json"), "/root/.docker/config.json"}
}

// CredentialsFile returns the file to which a user should add the credentials for a registry.
func CredentialsFile(c *config.Configuration) string { return registryFiles(c)[0] }

func (h *PullHooks) newArchives(dir string) *local.Directory {
	return local.NewDirectory(dir, h.Store,
		func(ctx context.Context) (local.Store, error) { return h.connect(ctx) },
		func(archive string, imported []local.Imported) {
			var names []string
			for _, i := range imported {
				names = append(names, i.Name)
			}
			h.Events.Node(corev1.EventTypeNormal, "ImageImported", fmt.Sprintf("Imported and pinned %s from %s",
				strings.Join(names, ", "), filepath.Join(dir, archive)))
		},
		func(archive string, err error) {
			if !filepath.IsAbs(archive) {
				archive = filepath.Join(dir, archive)
			}
			h.Events.Node(corev1.EventTypeWarning, "FailedImageImport", fmt.Sprintf("%s: %v", archive, err))
		})
}

var errNoContainerdAPI = errors.New("the container runtime has no socket")

// connect connects to containerd's own API.
func (h *PullHooks) connect(ctx context.Context) (*local.Client, error) {
	if h.FakeRuntime {
		return nil, errNoContainerdAPI
	}
	c := h.Config.Load()
	client, err := local.Connect(ctx, cmp.Or(c.ImageServiceEndpoint, c.ContainerRuntimeEndpoint))
	if err == nil && c.JoinsCluster() { // as a kubelet, it leaves flushes to containerd's configuration
		client.SyncFS = nil
	}
	return client, err
}

// unsupported reports whether an error from connect is permanent, because the runtime is not containerd.
func unsupported(ctx context.Context, err error) bool {
	_, unavailable := errors.AsType[*local.UnavailableError](err)
	return err != nil && !unavailable && ctx.Err() == nil
}

// Credentials returns the node's credentials for an image.
func (h *PullHooks) Credentials(ctx context.Context, image string) ([]runtime.Auth, error) {
	found, err := h.keyring.Lookup(ctx, image)
	return runtimeAuths(found, runtime.SecretID{}), err
}

func runtimeAuths(found []credentials.Auth, secret runtime.SecretID) []runtime.Auth {
	out := make([]runtime.Auth, 0, len(found))
	for _, a := range found {
		out = append(out, runtime.Auth{
			Username: a.Username, Password: a.Password, IdentityToken: a.IdentityToken, RegistryToken: a.RegistryToken,
			Source: a.Source, Secret: secret,
		})
	}
	return out
}

// AwaitImport waits for the next archive. It returns false when none is being imported.
func (h *PullHooks) AwaitImport(ctx context.Context) bool {
	return h.archives != nil && h.archives.Await(ctx)
}

// BeginPull starts tracking a pull. stalled is called if the registry stops sending data.
func (h *PullHooks) BeginPull(image string, stalled func()) (end func()) {
	return h.progress.Begin(image, stalled)
}

// Progress returns the progress of the running pulls, by image.
func (h *PullHooks) Progress() map[string]pullprogress.Sample { return h.progress.Samples() }

// watchPulls connects to containerd, the only runtime that exposes pull progress.
func (h *PullHooks) watchPulls(ctx context.Context) (pullprogress.Source, error) {
	client, err := h.connect(ctx)
	if unsupported(ctx, err) {
		return nil, fmt.Errorf("%w: %w", pullprogress.ErrUnsupported, err)
	}
	if err != nil {
		return nil, err
	}
	return client.Pulls(), nil
}
