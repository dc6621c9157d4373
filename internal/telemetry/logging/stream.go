package logging

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// isJournalStream reports whether a file is the one that JOURNAL_STREAM names by device
// and inode.
func isJournalStream(f *os.File, stream string) bool {
	var st unix.Stat_t
	if stream == "" || unix.Fstat(int(f.Fd()), &st) != nil {
		return false
	}
	return stream == fmt.Sprintf("%d:%d", st.Dev, st.Ino)
}
