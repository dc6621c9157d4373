package host

import (
	"io/fs"
	"syscall"
	"time"
)

// FileStamp identifies a version of a file without reading it. Stamps are comparable with ==.
type FileStamp struct {
	Device, Inode uint64
	Size          int64
	Mode          fs.FileMode
	ModTime       time.Time // also distinguishes files, because file systems reuse inode numbers at once
	ChangeTime    time.Time // unlike ModTime, it cannot be copied from another file
}

// NewFileStamp returns the stamp of a file, or the zero stamp if info is nil.
func NewFileStamp(info fs.FileInfo) FileStamp {
	if info == nil {
		return FileStamp{}
	}
	s := FileStamp{Size: info.Size(), Mode: info.Mode(), ModTime: info.ModTime()}
	if sys, ok := info.Sys().(*syscall.Stat_t); ok {
		s.Device, s.Inode, s.ChangeTime = sys.Dev, sys.Ino, time.Unix(sys.Ctim.Unix())
	}
	return s
}
