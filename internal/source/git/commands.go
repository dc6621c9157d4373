package git

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	goruntime "runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

const (
	gitTimeout    = 10 * time.Minute
	renderTimeout = 2 * time.Minute
	// outputBytesMax limits what is read of each output of a command, and quotedBytesMax how much of its end an error quotes.
	outputBytesMax = 1 << 20
	quotedBytesMax = 500
	// fetchedRef is the only ref of the clone.
	fetchedRef = "refs/nodelet/fetched"
)

// keepingHelper passes requests on to root's credential helpers, except for erase. git erases a token when the server refuses it once,
// so a short fault of the server would cut off every machine until somebody logs in.
const keepingHelper = `!f() { unset GIT_CONFIG_PARAMETERS; case $1 in get) git credential fill;; store) git credential approve;; esac; }; f`

// abbreviatedID matches a ref that is probably the beginning of a commit ID, which no server resolves.
var abbreviatedID = regexp.MustCompile(`^[0-9a-f]{7,39}$`)

// deleteCache ignores errors, because the next clone gets a new directory.
func (f *Follower) deleteCache() {
	f.clone = ""
	_ = os.RemoveAll(f.Cache)
}

// fetch downloads the commit of the configured ref, and returns its ID.
func (f *Follower) fetch(ctx context.Context, s config.Git) (commit string, err error) {
	if f.clone == "" {
		if err := os.MkdirAll(f.Cache, 0o700); err != nil {
			return "", err
		}
		if f.clone, err = os.MkdirTemp(f.Cache, "clone-"); err != nil {
			return "", err
		}
		if _, err := f.git(ctx, "init", "--quiet", "--template="); err != nil {
			return "", err
		}
	}
	refspec := "+" + cmp.Or(s.Ref, "HEAD") + ":" + fetchedRef
	_, err = f.git(ctx, "fetch", "--quiet", "--depth=1", "--no-tags", "--no-recurse-submodules", "--", s.URL, refspec)
	if err != nil && abbreviatedID.MatchString(s.Ref) {
		return "", fmt.Errorf("%w; if git.ref is a commit, it needs the whole ID", err)
	} else if err != nil {
		return "", err
	}
	return f.git(ctx, "rev-parse", "--verify", fetchedRef+"^{commit}")
}

// checkOut leaves only the files of the fetched commit in the clone, and checks that path is a directory among them.
func (f *Follower) checkOut(ctx context.Context, path string) error {
	if _, err := f.git(ctx, "checkout", "--quiet", "--force", "--detach", "--no-recurse-submodules", fetchedRef); err != nil {
		return err
	}
	if _, err := f.git(ctx, "clean", "--quiet", "-ffdx"); err != nil {
		return err
	}
	dir, err := os.OpenInRoot(f.clone, filepath.Clean(path)+"/")
	if err != nil {
		return fmt.Errorf("it has no directory %s: %w", path, filetree.WithoutPath(err))
	}
	return dir.Close()
}

// git runs git in the clone. Any failure deletes the clone, so that no stale lock or partial download needs a repair.
func (f *Follower) git(ctx context.Context, args ...string) (string, error) {
	options := []string{
		"git", "--git-dir=.git", "--work-tree=.",
		"-c", "gc.autoDetach=false", "-c", "maintenance.autoDetach=false", // nothing outlives the command
		"-c", "core.logAllRefUpdates=false", "-c", "gc.pruneExpire=now", // nothing keeps earlier commits
		"-c", "http.lowSpeedLimit=1", "-c", "http.lowSpeedTime=60", // a dead connection fails after a minute
		"-c", "credential.helper=", "-c", "credential.helper=" + keepingHelper,
	}
	out, err := command{args: slices.Concat(options, args), dir: f.clone, timeout: gitTimeout}.run(ctx)
	if err != nil {
		f.deleteCache()
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return strings.TrimSpace(out), nil
}

// render runs the user's command, which writes the manifests into out.
func (f *Follower) render(ctx context.Context, s config.Git, out string) error {
	c := command{
		args: []string{"sh", "-ec", s.Render}, dir: filepath.Join(f.clone, s.Path), timeout: renderTimeout,
		env: []string{"OUT=" + out, "NODE_NAME=" + f.NodeName},
	}
	if _, err := c.run(ctx); err != nil {
		return fmt.Errorf("the render command: %w", err)
	}
	return nil
}

// command is a program that runs without a terminal or an input, so that it cannot prompt.
type command struct {
	args, env []string
	dir       string
	timeout   time.Duration
}

// run returns the standard output of the command, and kills the processes that the command has left. An error quotes the end of the
// standard error.
func (c command) run(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, c.timeout, fmt.Errorf("it did not finish within %s", c.timeout))
	defer cancel()
	stdout, stderr := readlimit.Buffer{Limit: outputBytesMax}, readlimit.Buffer{Limit: outputBytesMax}
	cmd := exec.CommandContext(ctx, c.args[0], c.args[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = c.dir, &stdout, &stderr, time.Second
	cmd.Env = slices.Concat(os.Environ(), []string{"HOME=" + home(), "GIT_TERMINAL_PROMPT=0", "SSH_ASKPASS_REQUIRE=never"}, c.env)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	goruntime.LockOSThread() // the kernel sends Pdeathsig when the starting thread ends
	defer goruntime.UnlockOSThread()
	if err := cmd.Start(); err != nil {
		return "", err
	}
	err := cmd.Wait()
	_ = cmd.Cancel() // it fails if no process is left
	if err == nil {
		return string(stdout.Bytes()), nil
	}
	if errors.Is(err, exec.ErrWaitDelay) {
		err = errors.New("it has left a process running")
	}
	err = cmp.Or(context.Cause(ctx), err)
	if text := strings.Join(strings.Fields(string(stderr.Bytes())), " "); text != "" {
		err = fmt.Errorf("%w: %s", err, strings.ToValidUTF8(text[max(0, len(text)-quotedBytesMax):], ""))
	}
	return "", err
}

// home returns the directory that has git's settings and credentials. systemd sets no HOME for a system service.
func home() string {
	if dir := os.Getenv("HOME"); dir != "" {
		return dir
	}
	if u, err := user.Current(); err == nil {
		return u.HomeDir
	}
	return "/root"
}
