package local

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"

	"nodelet.dev/nodelet/internal/images/pullrecords"
)

// candidate is an unpacked image, with the name that its archive gives it.
type candidate struct {
	image   images.Image
	options ImportOptions
	size    int64
	count   int // of the images in its archive
}

// register names the images of a batch. It writes each name once, so an interruption leaves no name at an earlier archive's build.
func (c *Client) register(ctx context.Context, batch []candidate) (imported []Imported, err error) {
	var names []string
	byName := map[string][]candidate{}
	for i := range batch {
		name := batch[i].image.Name
		if byName[name] == nil {
			names = append(names, name)
		}
		byName[name] = append(byName[name], batch[i])
		if digestName(batch[i].image) == name {
			continue
		}
		if err := c.addDigestName(ctx, batch[i].image, true); err != nil {
			return nil, err
		}
	}
	for _, name := range names {
		done, err := c.registerName(ctx, name, byName[name])
		imported = append(imported, done...)
		if err != nil {
			return imported, err
		}
	}
	return imported, nil
}

// registerName creates or updates one image record, keeping other labels such as a pin. It must not set CRI's own label, because
// CRI registers only images that lack it. The result is empty if the name keeps its image.
func (c *Client) registerName(ctx context.Context, name string, candidates []candidate) ([]Imported, error) {
	store := c.client.ImageService()
	before, exists, err := c.lookup(ctx, name)
	if err != nil {
		return nil, err
	}
	winner, labels := decideName(before, candidates)
	record := images.Image{Name: name, Target: before.Target, Labels: labels}
	var fields []string
	for key := range labels {
		fields = append(fields, "labels."+key)
	}
	if winner != nil {
		record.Target, fields = winner.image.Target, append(fields, "target")
	}
	if exists {
		record, err = store.Update(ctx, record, fields...)
	} else {
		maps.DeleteFunc(labels, func(_, value string) bool { return value == "" })
		record, err = store.Create(ctx, record)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot name the imported image %s: %w", name, err)
	}
	if winner == nil {
		return nil, nil
	}
	done := Imported{
		Name: name, Digest: record.Target.Digest.String(), SizeBytes: winner.size, Pinned: record.Labels[labelPinned] == valuePinned,
	}
	if a := winner.options.Archive; a != nil {
		done.Archive = a.Name
	}
	return []Imported{done}, nil
}

// decideName returns the candidate that gets a name, or nil if the name keeps its image, and the labels to write. before is zero
// for a missing name. Pins and archive labels belong to the name, so every candidate adds them.
func decideName(before images.Image, candidates []candidate) (winner *candidate, labels map[string]string) {
	labels = map[string]string{}
	if before.Labels[labelPinned] == valuePinned && len(archiveNames(before.Labels)) == 0 {
		labels[labelKeepPin] = valuePinned
	}
	restored := ""
	for i := range candidates {
		c := &candidates[i]
		a := c.options.Archive
		if c.options.Pin {
			labels[labelPinned] = valuePinned
		}
		if c.options.Pin && a == nil {
			labels[labelKeepPin] = valuePinned
		}
		if a != nil {
			labels[a.label()] = a.value(c.count)
		}
		switch {
		case a != nil && before.Name == "", c.isRepeatedFor(before) && wasRestoredBefore(before, a.ModTime):
			winner, restored = c, strconv.FormatInt(a.ModTime.UnixNano(), 10)
		case !c.isRepeatedFor(before):
			winner, restored = c, ""
		}
	}
	if winner != nil {
		labels[labelImported], labels[labelRestored] = winner.image.Target.Digest.String(), restored
	}
	return winner, labels
}

// isRepeatedFor reports whether this version of the archive has named the record before. The label covers an import that was
// interrupted, and one by a nodelet that kept no history.
func (c *candidate) isRepeatedFor(record images.Image) bool {
	a := c.options.Archive
	if a == nil {
		return false
	}
	_, labelled := a.countIn(record.Labels[a.label()])
	return c.options.Repeated || labelled
}

// restoredFrom returns the modification time of the archive that has given a missing name its present image, or zero.
func restoredFrom(record images.Image) time.Time {
	nanoseconds, err := strconv.ParseInt(record.Labels[labelRestored], 10, 64)
	if err != nil || !isImported(record) {
		return time.Time{}
	}
	return time.Unix(0, nanoseconds)
}

// wasRestoredBefore reports whether an older archive has restored a name, as when the import of the newer archive had failed.
func wasRestoredBefore(record images.Image, modTime time.Time) bool {
	from := restoredFrom(record)
	return !from.IsZero() && from.Before(modTime)
}

// isImported reports whether the present image of a name came from an archive.
func isImported(record images.Image) bool {
	return record.Labels[labelImported] == record.Target.Digest.String()
}

func digestName(record images.Image) string {
	return pullrecords.Repository(record.Name) + "@" + record.Target.Digest.String()
}

// addDigestName gives an image the name with its digest, as a pull does. That name is never pinned here, because it would keep the
// build after its tag has moved.
func (c *Client) addDigestName(ctx context.Context, record images.Image, imported bool) error {
	store := c.client.ImageService()
	named := images.Image{Name: digestName(record), Target: record.Target}
	if imported {
		named.Labels = map[string]string{labelImported: record.Target.Digest.String()}
	}
	existing, err := store.Get(ctx, named.Name)
	switch {
	case errdefs.IsNotFound(err):
		_, err = store.Create(ctx, named)
	case err == nil && imported && !isImported(existing):
		_, err = store.Update(ctx, named, "labels."+labelImported)
	}
	if err != nil && !errdefs.IsAlreadyExists(err) {
		return fmt.Errorf("cannot name image %s by its digest: %w", record.Name, err)
	}
	return nil
}

// AddDigestNames adds the missing digest names of imported images. nodelet 0.5.0 and earlier did not create them.
func (c *Client) AddDigestNames(ctx context.Context) error {
	list, err := c.client.ImageService().List(ctx)
	if err != nil {
		return fmt.Errorf("cannot list the images of containerd: %w", err)
	}
	list = slices.DeleteFunc(list, func(record images.Image) bool { return !isImported(record) })
	for i := range list {
		if err := c.addDigestName(ctx, list[i], true); err != nil {
			return err
		}
	}
	return nil
}
