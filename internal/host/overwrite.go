package host

import (
	"bytes"
	"errors"
	"os"
	"slices"
)

// Overwrite replaces the content of a text file that is bind-mounted, and so cannot be replaced by a rename.
// A concurrent reader sees neither an empty file nor a remainder of the old content.
func Overwrite(f *os.File, oldSize int, text []byte) error {
	padding := bytes.Repeat([]byte{'\n'}, max(oldSize-len(text), 0))
	_, err := f.WriteAt(slices.Concat(text, padding), 0)
	return errors.Join(err, f.Truncate(int64(len(text))))
}
