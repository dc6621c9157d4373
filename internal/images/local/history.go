package local

import (
	"maps"
	"slices"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/store"
)

// importedArchives is the collection in the state file, by file name.
const importedArchives store.Collection[Archive] = "ImageArchives"

// history has the imported version of each archive. Labels cannot replace it: ctr drops them, and they stay behind on a move to
// a new machine. A failed write is only logged, because the labels still cover the usual cases.
type history struct {
	db       *store.Store
	versions map[string]Archive
}

func loadHistory(db *store.Store) history {
	stored, err := importedArchives.Load(db)
	if err != nil {
		klog.ErrorS(err, "Cannot load which image archives have been imported")
	}
	h := history{db: db, versions: map[string]Archive{}}
	maps.Copy(h.versions, stored)
	return h
}

func (h history) has(a Archive) bool { return a.isCopyOf(h.versions[a.Name]) }

func (h history) add(a Archive) {
	if h.has(a) {
		return
	}
	h.versions[a.Name] = a
	if err := h.db.PutEntry(string(importedArchives), a.Name, a); err != nil {
		klog.ErrorS(err, "Cannot store that an image archive has been imported", "archive", a.Name)
	}
}

// prune forgets the archives that no longer exist, so that a file that returns counts as new.
func (h history) prune(exists func(name string) bool) {
	gone := slices.DeleteFunc(slices.Collect(maps.Keys(h.versions)), exists)
	for _, name := range gone {
		delete(h.versions, name)
	}
	if err := h.db.SaveEntries(string(importedArchives), nil, gone); err != nil {
		klog.ErrorS(err, "Cannot forget removed image archives", "archives", gone)
	}
}
