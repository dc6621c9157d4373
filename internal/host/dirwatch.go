package host

import (
	"errors"

	"github.com/fsnotify/fsnotify"
)

// WatchDir tells of changes in a directory, as one token, until it is stopped. With an error it
// tells of none, and can be stopped all the same.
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
			case _, open = <-w.Errors: // events were lost: look, too
			}
			if !open {
				return
			}
			select {
			case out <- struct{}{}:
			default:
			}
		}
	}()
	return out, func() {
		_ = w.Close() // nothing is left to do about it
		<-ended
	}, nil
}
