package poddns

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/runtime/convert"
)

// maxFileBytes is far above what the limits of DNS settings allow. A container can make the file any size.
const maxFileBytes = 64 << 10

// header returns a comment with a checksum of text, so that edits by a container can be detected, even after an agent
// restart.
func header(text string) string {
	return fmt.Sprintf("# Updated by nodelet until it is edited (%08x).\n", crc32.ChecksumIEEE([]byte(text)))
}

// editPolicy says what happens to a resolv.conf that a container has edited, as VPN clients do.
type editPolicy int

const (
	keepEdits editPolicy = iota
	undoEdits
)

// rewrite sets the content of a sandbox's resolv.conf. original is the content that the runtime wrote.
func rewrite(path, original, text string, policy editPolicy) error {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	old, err := readlimit.All(f, maxFileBytes)
	_, isTooLarge := errors.AsType[*readlimit.TooLargeError](err)
	if err != nil && !isTooLarge {
		return err
	}
	current := normalize(string(old))
	isEdited := isTooLarge || (current != normalize(original) && !strings.HasPrefix(string(old), header(current)))
	isUpToDate := !isTooLarge && current == normalize(text)
	if isUpToDate || (isEdited && policy == keepEdits) {
		return nil
	}
	return host.Overwrite(f, len(old), []byte(header(normalize(text))+text))
}

func normalize(text string) string { return convert.FormatResolvConf(convert.ParseResolvConf(text)) }
