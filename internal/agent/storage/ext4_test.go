package storage

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestJournalIsProbedOnlyAfterANewError(t *testing.T) {
	type check struct {
		device     string
		errorCount uint64
		// answer is the kernel's answer to the probe, or nil if the check must not probe.
		answer error
	}
	for name, checks := range map[string][]check{
		"healthy":                {{"sda", 0, nil}, {"sda", 0, nil}},
		"errors long ago":        {{"sda", 3, unix.ENODATA}, {"sda", 3, nil}, {"sda", 3, nil}},
		"new error":              {{"sda", 3, unix.ENODATA}, {"sda", 4, unix.EROFS}, {"sda", 4, unix.EROFS}},
		"errors=continue":        {{"sda", 0, nil}, {"sda", 1, unix.ENODATA}, {"sda", 1, nil}, {"sda", 2, unix.ENODATA}},
		"mounted again":          {{"sda", 1, unix.EROFS}, {"sda", 1, unix.ENODATA}, {"sda", 1, nil}},
		"repaired":               {{"sda", 1, unix.ENODATA}, {"sda", 0, nil}, {"sda", 1, unix.EROFS}},
		"fails right after fsck": {{"sda", 1, unix.ENODATA}, {"sda", 2, unix.EROFS}, {"sda", 1, unix.EROFS}},
		"two disks":              {{"sda", 1, unix.ENODATA}, {"sdb", 1, unix.EROFS}, {"sda", 1, nil}},
		"no attributes":          {{"sda", 1, unix.EOPNOTSUPP}},
		"one path is immutable":  {{"sda", 1, unix.EPERM}, {"sda", 1, unix.EROFS}},
	} {
		var survived SurvivedErrors
		for i, c := range checks {
			probed := false
			refuses := survived.refusesChanges(c.device, c.errorCount, func() error { probed = true; return c.answer })
			require.Equal(t, c.answer != nil, probed, "%s, check %d", name, i)
			require.Equal(t, errors.Is(c.answer, unix.EROFS), refuses, "%s, check %d", name, i)
		}
	}
}
