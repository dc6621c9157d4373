package local

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"nodelet.dev/nodelet/internal/images/pullprogress"
)

// containerd's labels for a blob's source repository and its children.
const (
	labelSource   = "containerd.io/distribution.source."
	labelChildren = "containerd.io/gc.ref.content"
	labelConfig   = labelChildren + ".config"
)

// sharedManifestDelay is how long a pull may lack its own manifest before it is assumed to share another pull's. Manifests are
// small and are downloaded first.
const sharedManifestDelay = 10 * time.Second

// Pulls implements pullprogress.Source on containerd's content store. It is not safe for concurrent use.
type Pulls struct {
	c *Client
	// known are the pulls whose manifest has been downloaded, by image name.
	known map[string]*download
}

// download is a pull whose manifest is known.
type download struct {
	manifest  digest.Digest
	startedAt time.Time
	blobs     []ocispec.Descriptor
	complete  map[digest.Digest]bool  // complete blobs
	resumedAt map[digest.Digest]int64 // the first offset that was seen of each active blob
	shared    bool                    // the manifest is another pull's, so the search is repeated
}

// Pulls returns a progress source that owns the client.
func (c *Client) Pulls() *Pulls { return &Pulls{c: c, known: map[string]*download{}} }

// Poll returns the progress of pulls by image name, given their start times.
func (p *Pulls) Poll(ctx context.Context, startTimes map[string]time.Time) (map[string]pullprogress.Sample, error) {
	list, err := p.c.client.ContentStore().ListStatuses(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot list containerd's active downloads: %w", err)
	}
	active := map[digest.Digest]int64{}
	for _, s := range list {
		if d, ok := digestIn(s.Ref); ok {
			active[d] = s.Offset
		}
	}
	out := map[string]pullprogress.Sample{}
	names := slices.SortedFunc(maps.Keys(startTimes), func(a, b string) int {
		return cmp.Or(startTimes[a].Compare(startTimes[b]), cmp.Compare(a, b))
	})
	for _, name := range names {
		startedAt := startTimes[name]
		if known := p.known[name]; known == nil || !known.startedAt.Equal(startedAt) {
			found, err := p.find(ctx, name, startedAt, active)
			if err != nil {
				return nil, err
			}
			if found == nil {
				delete(p.known, name)
				continue
			}
			p.known[name] = found
		}
		known := p.known[name]
		if out[name], err = p.measure(ctx, known, active); err != nil {
			return nil, err
		}
		if known.shared {
			delete(p.known, name)
		}
	}
	for name := range p.known {
		if _, still := startTimes[name]; !still {
			delete(p.known, name)
		}
	}
	return out, nil
}

// Close closes the client.
func (p *Pulls) Close() error { return p.c.Close() }

// digestIn returns the digest that the reference of an ingest ends with, such as
// layer-sha256:…
func digestIn(ref string) (digest.Digest, bool) {
	before, _, ok := strings.CutLast(ref, ":")
	if !ok {
		return "", false
	}
	d, err := digest.Parse(ref[strings.LastIndexAny(before, "-@")+1:])
	return d, err == nil
}

// find guesses the manifest of a running pull, because containerd does not link the two. A pull creates or updates its
// manifest, whose labels name the repository and the blobs. Only two tags of one repository whose pulls start together
// can be confused.
func (p *Pulls) find(ctx context.Context, name string, startedAt time.Time, active map[digest.Digest]int64) (*download, error) {
	named, err := reference.ParseDockerRef(name)
	if err != nil {
		return nil, nil //nolint:nilerr,nilnil // such a name is never pulled
	}
	label := labelSource + (&url.URL{Host: reference.Domain(named)}).Hostname() // containerd leaves the port out
	store := p.c.client.ContentStore()
	var candidates []content.Info
	err = store.Walk(ctx, func(i content.Info) error {
		sameRepository := i.Labels[labelConfig] != "" && slices.Contains(strings.Split(i.Labels[label], ","), reference.Path(named))
		if sameRepository && (modTime(i).After(startedAt) || activeBlobs(i, active) > 0) {
			candidates = append(candidates, i)
		}
		return nil
	}, fmt.Sprintf("labels.%q", label))
	if err != nil {
		return nil, fmt.Errorf("cannot find the manifest of image %s in the content store of containerd: %w", name, err)
	}
	slices.SortFunc(candidates, func(a, b content.Info) int {
		return cmp.Or(cmp.Compare(min(1, activeBlobs(b, active)), min(1, activeBlobs(a, active))), modTime(a).Compare(modTime(b)))
	})
	at := slices.IndexFunc(candidates, func(i content.Info) bool { return !p.usedByOtherPull(name, i.Digest) })
	shared := at < 0
	if shared { // two tags may refer to one image
		at = slices.IndexFunc(candidates, func(i content.Info) bool {
			return modTime(i).After(startedAt) || time.Since(startedAt) > sharedManifestDelay
		})
	}
	if at < 0 {
		return nil, nil //nolint:nilnil // none yet
	}
	found, err := p.read(ctx, candidates[at], startedAt)
	if found != nil {
		found.shared = shared
	}
	return found, err
}

// modTime returns a blob's modification time. containerd 1.6 reports only its creation.
func modTime(i content.Info) time.Time {
	if i.UpdatedAt.After(i.CreatedAt) {
		return i.UpdatedAt
	}
	return i.CreatedAt
}

// activeBlobs counts the blobs of a manifest that are being downloaded.
func activeBlobs(i content.Info, active map[digest.Digest]int64) (blobs int) {
	for key, value := range i.Labels {
		if _, ok := active[digest.Digest(value)]; ok && strings.HasPrefix(key, labelChildren) {
			blobs++
		}
	}
	return blobs
}

// usedByOtherPull reports whether a manifest is already attributed to another pull.
func (p *Pulls) usedByOtherPull(name string, manifest digest.Digest) bool {
	for other, a := range p.known {
		if other != name && a.manifest == manifest {
			return true
		}
	}
	return false
}

func (p *Pulls) read(ctx context.Context, i content.Info, startedAt time.Time) (*download, error) {
	text, err := content.ReadBlob(ctx, p.c.client.ContentStore(), ocispec.Descriptor{Digest: i.Digest, Size: i.Size})
	if errdefs.IsNotFound(err) {
		return nil, nil //nolint:nilnil // it was collected meanwhile
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read manifest %s in the content store of containerd: %w", i.Digest, err)
	}
	var m ocispec.Manifest
	if err := json.Unmarshal(text, &m); err != nil {
		return nil, fmt.Errorf("cannot read manifest %s in the content store of containerd: %w", i.Digest, err)
	}
	found := &download{manifest: i.Digest, startedAt: startedAt, complete: map[digest.Digest]bool{}, resumedAt: map[digest.Digest]int64{}}
	for _, blob := range append([]ocispec.Descriptor{m.Config}, m.Layers...) {
		if !slices.ContainsFunc(found.blobs, func(d ocispec.Descriptor) bool { return d.Digest == blob.Digest }) {
			found.blobs = append(found.blobs, blob) // a repeated layer is downloaded once
		}
	}
	return found, nil
}

func (p *Pulls) measure(ctx context.Context, a *download, active map[digest.Digest]int64) (pullprogress.Sample, error) {
	var s pullprogress.Sample
	advanced := false
	for _, blob := range a.blobs {
		s.TotalBytes += blob.Size
		offset, downloading := active[blob.Digest]
		switch {
		case a.complete[blob.Digest]:
			s.DoneBytes += blob.Size
			continue
		case downloading:
			s.DoneBytes += min(offset, blob.Size)
			if _, seen := a.resumedAt[blob.Digest]; !seen {
				a.resumedAt[blob.Digest] = offset
			}
			s.Receiving, advanced = true, advanced || offset != a.resumedAt[blob.Digest]
			continue
		}
		_, err := p.c.client.ContentStore().Info(ctx, blob.Digest)
		if err != nil && !errdefs.IsNotFound(err) {
			return pullprogress.Sample{}, fmt.Errorf("cannot look up %s in the content store of containerd: %w", blob.Digest, err)
		}
		if a.complete[blob.Digest] = err == nil; a.complete[blob.Digest] {
			s.DoneBytes += blob.Size
		}
	}
	s.Idle = s.Receiving && !advanced
	return s, nil
}
