package host

import (
	"errors"

	"github.com/fsnotify/fsnotify"
)

// WatchDir signals changes in a directory until stop is called. Signals are coalesced. On error, changes is nil
// and stop is still safe to call.
func WatchDir(dir string) (changes <-chan struct{}, stop func(), err error) {
	w, err := fsnotify.NewWatcher()
	if err == nil {
		if err = w.Add(dir); err != nil {
			err = errors.Join(err, w.Close())
		}
	}
	if err != nil {
		return nil, func() {}, err
	}
	out, ended := make(chan struct{}, 1), make(chan struct{})
	go func() {
		defer close(ended)
		for {
			var open bool
			select {
			case _, open = <-w.Events:
			case _, open = <-w.Errors: // lost events count as a change
			}
			if !open {
				return
			}
			Notify(out)
		}
	}()
	return out, func() {
		_ = w.Close() // the caller cannot act on this error
		<-ended
	}, nil
}
