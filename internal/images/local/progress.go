package local

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"nodelet.dev/nodelet/internal/images/pullprogress"
)

// Labels by which containerd ties blobs to where they came from and to what they
// name.
const (
	labelSource   = "containerd.io/distribution.source."
	labelChildren = "containerd.io/gc.ref.content"
	labelConfig   = labelChildren + ".config"
)

// borrowAfter is when a pull without a manifest of its own is taken for one of an
// image that another pull brings: manifests are small and come first.
const borrowAfter = 10 * time.Second

// Pulls looks at pulls on their way: it is a pullprogress.Source. It belongs to one goroutine.
type Pulls struct {
	c *Client
	// known are the images whose manifests have arrived, by name.
	known map[string]*arriving
}

// arriving is an image of which the manifest is known.
type arriving struct {
	manifest digest.Digest
	began    time.Time
	parts    []ocispec.Descriptor
	here     map[digest.Digest]bool // parts that have arrived
	borrowed bool                   // it is that of another pull; a better one may come
}

// Pulls returns who looks at pulls on their way.
func (c *Client) Pulls() *Pulls { return &Pulls{c: c, known: map[string]*arriving{}} }

// Look returns how far the pulls of images are, by name; since is when each began.
// A look lists what arrives now, and asks for the parts that have not arrived. As
// long as the manifest of an image is not known it looks at the manifests of its
// repository, too.
func (p *Pulls) Look(ctx context.Context, since map[string]time.Time) (map[string]pullprogress.Sample, error) {
	list, err := p.c.client.ContentStore().ListStatuses(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot list what arrives in the content store of containerd: %w", err)
	}
	active := map[digest.Digest]int64{}
	for _, s := range list {
		if d, ok := digestIn(s.Ref); ok {
			active[d] = s.Offset
		}
	}
	out := map[string]pullprogress.Sample{}
	names := slices.SortedFunc(maps.Keys(since), func(a, b string) int { return cmp.Or(since[a].Compare(since[b]), cmp.Compare(a, b)) })
	for _, name := range names {
		began := since[name]
		if known := p.known[name]; known == nil || !known.began.Equal(began) {
			found, err := p.find(ctx, name, began, active)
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
		if known.borrowed {
			delete(p.known, name)
		}
	}
	for name := range p.known {
		if _, still := since[name]; !still {
			delete(p.known, name)
		}
	}
	return out, nil
}

// Close ends the connection of the client.
func (p *Pulls) Close() error { return p.c.Close() }

// digestIn returns the digest that the reference of an ingest ends with, such as
// layer-sha256:…
func digestIn(ref string) (digest.Digest, bool) {
	colon := strings.LastIndex(ref, ":")
	if colon < 0 {
		return "", false
	}
	d, err := digest.Parse(ref[strings.LastIndexAny(ref[:colon], "-@")+1:])
	return d, err == nil
}

// find looks for the manifest of an image that is being pulled. Nothing in
// containerd ties a pull to the manifest that its tag was resolved to; but the
// manifest came with the pull or was touched by it, and its labels name the
// repository and the parts. So two tags of one repository whose pulls begin at the
// same moment may be taken for each other; other pulls are told apart.
func (p *Pulls) find(ctx context.Context, name string, began time.Time, active map[digest.Digest]int64) (*arriving, error) {
	named, err := reference.ParseDockerRef(name)
	if err != nil {
		return nil, nil //nolint:nilerr,nilnil // such a name is never pulled
	}
	label := labelSource + (&url.URL{Host: reference.Domain(named)}).Hostname() // containerd leaves the port out
	store := p.c.client.ContentStore()
	var candidates []content.Info
	err = store.Walk(ctx, func(i content.Info) error {
		ours := i.Labels[labelConfig] != "" && slices.Contains(strings.Split(i.Labels[label], ","), reference.Path(named))
		if ours && (touched(i).After(began) || arrives(i, active) > 0) {
			candidates = append(candidates, i)
		}
		return nil
	}, fmt.Sprintf("labels.%q", label))
	if err != nil {
		return nil, fmt.Errorf("cannot look for the manifest of image %s in the content store of containerd: %w", name, err)
	}
	sort.Slice(candidates, func(i, j int) bool {
		a, b := candidates[i], candidates[j]
		return cmp.Or(cmp.Compare(min(1, arrives(b, active)), min(1, arrives(a, active))), touched(a).Compare(touched(b))) < 0
	})
	at := slices.IndexFunc(candidates, func(i content.Info) bool { return !p.taken(name, i.Digest) })
	borrowed := at < 0
	if borrowed { // two tags may mean one image
		at = slices.IndexFunc(candidates, func(i content.Info) bool { return touched(i).After(began) || time.Since(began) > borrowAfter })
	}
	if at < 0 {
		return nil, nil //nolint:nilnil // none yet
	}
	found, err := p.read(ctx, candidates[at], began)
	if found != nil {
		found.borrowed = borrowed
	}
	return found, err
}

// touched is when a blob was changed last. containerd 1.6 tells only when it came.
func touched(i content.Info) time.Time {
	if i.UpdatedAt.After(i.CreatedAt) {
		return i.UpdatedAt
	}
	return i.CreatedAt
}

// arrives counts the parts of a manifest that arrive now.
func arrives(i content.Info, active map[digest.Digest]int64) (parts int) {
	for key, value := range i.Labels {
		if _, ok := active[digest.Digest(value)]; ok && strings.HasPrefix(key, labelChildren) {
			parts++
		}
	}
	return parts
}

// taken reports whether a manifest is that of another pull.
func (p *Pulls) taken(name string, manifest digest.Digest) bool {
	for other, a := range p.known {
		if other != name && a.manifest == manifest {
			return true
		}
	}
	return false
}

func (p *Pulls) read(ctx context.Context, i content.Info, began time.Time) (*arriving, error) {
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
	found := &arriving{manifest: i.Digest, began: began, here: map[digest.Digest]bool{}}
	for _, part := range append([]ocispec.Descriptor{m.Config}, m.Layers...) {
		if !slices.ContainsFunc(found.parts, func(d ocispec.Descriptor) bool { return d.Digest == part.Digest }) {
			found.parts = append(found.parts, part) // a layer may be there twice, and comes once
		}
	}
	return found, nil
}

func (p *Pulls) measure(ctx context.Context, a *arriving, active map[digest.Digest]int64) (pullprogress.Sample, error) {
	var s pullprogress.Sample
	for _, part := range a.parts {
		s.TotalBytes += part.Size
		offset, arrives := active[part.Digest]
		switch {
		case a.here[part.Digest]:
			s.DoneBytes += part.Size
			continue
		case arrives:
			s.DoneBytes += min(offset, part.Size)
			s.Receiving = true
			continue
		}
		_, err := p.c.client.ContentStore().Info(ctx, part.Digest)
		if err != nil && !errdefs.IsNotFound(err) {
			return pullprogress.Sample{}, fmt.Errorf("cannot look for %s in the content store of containerd: %w", part.Digest, err)
		}
		if a.here[part.Digest] = err == nil; a.here[part.Digest] {
			s.DoneBytes += part.Size
		}
	}
	return s, nil
}
