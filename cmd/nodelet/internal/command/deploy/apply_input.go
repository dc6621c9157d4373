package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// Limits of the input of one command. Each manifest is also limited to source.BytesMax.
const (
	fetchTimeout  = 30 * time.Second
	inputFilesMax = 1000
	inputBytesMax = 32 << 20
)

// input is one manifest that -f names.
type input struct {
	name string
	data []byte
}

// inputReader collects the manifests that the -f flags of a command name.
type inputReader struct {
	cmd       *cobra.Command
	stderr    *os.File // the command's own writer hides the file
	app       string   // names standard input in messages
	recursive bool
	seen      map[string]bool
	bytes     int
	inputs    []input
}

// read reads the value of one -f flag. As with kubectl, that may be a comma-separated list or a glob.
func (r *inputReader) read(arg string) error {
	if arg == "" {
		return cli.UsageError(r.cmd, "-f has an empty value")
	}
	if arg == "-" {
		return r.add(arg, cmp.Or(r.app, "stdin.yaml"), func() ([]byte, error) { return r.readStream(r.cmd.InOrStdin()) })
	}
	if u, err := url.Parse(arg); err == nil && (u.Scheme == "http" || u.Scheme == "https") {
		// The name omits the user and the query, which may be credentials.
		return r.add(arg, u.Scheme+"://"+u.Host+u.Path, func() ([]byte, error) { return download(r.cmd.Context(), u) })
	}
	if _, err := os.Lstat(arg); err == nil {
		return r.readPath(arg)
	}
	if printable.Origin(arg) != arg {
		return cli.UsageError(r.cmd, "-f has an invalid URL; percent-encode its special characters")
	}
	names, read := strings.Split(arg, ","), r.read
	if len(names) == 1 {
		read = r.readPath
		if matches, err := filepath.Glob(arg); err == nil && len(matches) > 0 {
			names = matches
		}
	}
	for _, name := range names {
		if err := read(name); err != nil {
			return err
		}
	}
	return nil
}

func (r *inputReader) readPath(path string) error {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		found, err := r.readDir(path)
		if err == nil && !found {
			return fmt.Errorf("cannot find a manifest in %s: no .yaml, .yml or .json file has an object", path)
		}
		return err
	}
	return r.addFile(path, func() ([]byte, error) {
		file, err := os.Open(path) // may be a pipe, as in -f <(helm template)
		if err != nil {
			return nil, err
		}
		data, err := r.readStream(file)
		return data, errors.Join(err, file.Close())
	})
}

var errBrokenUpload = errors.New("it may be incomplete, because standard error was closed together with it, " +
	"as when an SSH connection breaks")

// readStream reads an input that may be a pipe, and refuses it if it may have been cut off.
func (r *inputReader) readStream(in io.Reader) ([]byte, error) {
	data, err := readlimit.All(in, source.BytesMax)
	input, _ := in.(*os.File)
	if err == nil && uploadHasBroken(input, r.stderr) {
		return nil, errBrokenUpload
	}
	return data, err
}

// readDir reports whether it found a manifest. It does not follow symbolic links to directories.
func (r *inputReader) readDir(dir string) (found bool, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return false, fmt.Errorf("cannot list the manifests: %w", err)
	}
	for _, entry := range entries {
		ok, err := r.readEntry(filepath.Join(dir, entry.Name()), entry)
		if err != nil {
			return false, err
		}
		found = found || ok
	}
	return found, nil
}

func (r *inputReader) readEntry(path string, entry fs.DirEntry) (found bool, err error) {
	switch {
	case entry.IsDir() && r.recursive:
		return r.readDir(path)
	case entry.IsDir() && !strings.HasPrefix(entry.Name(), "."):
		cli.PrintNotes(r.cmd, "skipping the directory "+path+"; -R reads subdirectories")
	case !entry.IsDir() && manifests.HasExtension(path):
		data, err := readlimit.File(path, source.BytesMax)
		if err != nil || source.IsKustomization(path) || !onlyComments(data) && !source.IsIgnorable(path, data) {
			return true, r.addFile(path, func() ([]byte, error) { return data, err })
		}
		cli.PrintNotes(r.cmd, "skipping "+path+", which has no objects")
	}
	return false, nil
}

func onlyComments(data []byte) bool {
	for _, err := range apis.Decode(data) {
		return err != nil && err.Reason == apis.ReasonEmpty
	}
	return true
}

func (r *inputReader) addFile(path string, read func() ([]byte, error)) error {
	if source.IsKustomization(path) {
		return kustomizeError(r.cmd, filepath.Dir(path))
	}
	key, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	return r.add(key, path, read)
}

// add reads a manifest, unless one with the same key was read before.
func (r *inputReader) add(key, name string, read func() ([]byte, error)) error {
	if r.seen[key] {
		return nil
	}
	r.seen[key] = true
	data, err := read()
	if err != nil {
		return fmt.Errorf("cannot read the manifest %s: %w", name, filetree.WithoutPath(err))
	}
	r.inputs, r.bytes = append(r.inputs, input{name, data}), r.bytes+len(data)
	if len(r.inputs) > inputFilesMax || r.bytes > inputBytesMax {
		return fmt.Errorf("cannot read %s: one command takes at most %d files and %d MiB", name, inputFilesMax, inputBytesMax>>20)
	}
	return nil
}

func download(ctx context.Context, u *url.URL) (data []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), http.NoBody)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, printable.HTTPError(err)
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the server returned %s", resp.Status)
	}
	return readlimit.All(resp.Body, source.BytesMax)
}
