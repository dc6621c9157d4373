package manifests

import (
	"fmt"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
)

// rollout undo and delete --name act only on an application from apply --name. This file says what to do for the other routes.

func (d *Dir) cannotUndoError(app string) error {
	switch file := d.fileOf(app); {
	case file != "":
		return fmt.Errorf("the application %q is not installed with apply --name, so nodelet has no previous manifest; "+
			"revert its file instead: put the earlier version into %s", app, printable.Line(file))
	case app == apps.URLApplication:
		return fmt.Errorf("%q names the application from staticPodURL, where the next fetch would overwrite an undo; "+
			"publish the earlier manifest at that URL", app)
	}
	return notInstalledError(app)
}

func (d *Dir) cannotDeleteError(app string) error {
	switch file, tracked := d.fileOf(app), d.fileFromGit(app); {
	case tracked != "":
		return fmt.Errorf("the application %q comes from git, so the next fetch would restore it; "+
			"run git rm %s in your own clone, then commit and push", app, printable.ShellWord(printable.Line(tracked)))
	case file != "":
		return fmt.Errorf("the application %q is not installed with apply --name; use nodelet delete -f %s", app, printable.ShellWord(file))
	case app == apps.URLApplication:
		return fmt.Errorf("%q names the application from staticPodURL, where the next fetch would restore it; "+
			"publish a List without items at that URL: {apiVersion: v1, kind: List, items: []}", app)
	}
	return notInstalledError(app)
}

func notInstalledError(app string) error {
	return fmt.Errorf("the application %q is not installed; nodelet applications lists the names", app)
}

// fileOf returns the path of an application's file, or "".
func (d *Dir) fileOf(app string) string {
	for _, f := range d.files {
		if apps.ApplicationOf(f.name) == app {
			return f.name
		}
	}
	return ""
}
