package config

import (
	"net/url"
	"path/filepath"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// Git configures delivery from a git repository.
type Git struct {
	// URL is the repository, without a password or a token. Empty turns the delivery off, and leaves the delivered files in force.
	URL string `json:"url,omitempty" live:"true"`
	// Ref is a branch, a tag or a whole commit ID. Empty means the repository's HEAD.
	Ref string `json:"ref,omitempty" live:"true"`
	// Path is the repository's directory that has the manifests. Empty means its top directory.
	Path string `json:"path,omitempty" live:"true"`
	// Interval is the time between fetches. The minimum is 1s.
	Interval metav1.Duration `json:"interval,omitzero" live:"true"`
	// Schedule is a cron schedule that replaces interval once the machine has a commit.
	Schedule string `json:"schedule,omitempty" live:"true"`
	// Render is a shell command that runs as root in path, and writes the manifests into the directory $OUT. Empty delivers the
	// files of path as they are.
	Render string `json:"render,omitempty" live:"true"`
}

func (c *Configuration) checkGit(l *errorList) {
	g := c.Git
	if g.URL == "" {
		return
	}
	l.check(c.StaticPodPath != "", "git.url", "it needs a manifest directory; set staticPodPath")
	if strings.Contains(g.URL, "://") { // otherwise it is a path, or has the form of scp
		u, err := url.Parse(g.URL) // the error would quote the URL
		l.check(err == nil, "git.url", "it is not a valid URL; SSH has the forms ssh://USER@HOST:PORT/PATH and USER@HOST:PATH")
		l.check(err != nil || !hasCredentials(u), "git.url",
			"it has a password or a token, which ps would show to every user; store that with a credential helper of git")
	}
	l.check(!strings.ContainsAny(g.Ref, ":*?[^~\\ \t\n"), "git.ref", "%q is not the name of a branch, a tag or a commit", g.Ref)
	l.check(g.Path == "" || filepath.IsLocal(g.Path), "git.path", "%q is not a relative path within the repository", g.Path)
	l.check(g.Interval.Duration >= time.Second, "git.interval", "%s is less than 1s", g.Interval.Duration)
	if g.Schedule != "" {
		_, err := apps.ParseFollowSchedule(g.Schedule)
		l.check(err == nil, "git.schedule", "%q is not a cron schedule: %v", g.Schedule, err)
	}
}

// tokenLengthMin is the length of the shortest access tokens of the common git servers. Some take a token in place of the user name.
const tokenLengthMin = 20

func hasCredentials(u *url.URL) bool {
	_, hasPassword := u.User.Password()
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	return hasPassword || isHTTP && (len(u.User.Username()) >= tokenLengthMin || u.RawQuery != "")
}
