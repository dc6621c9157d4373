package printable

import (
	"fmt"
)

// Bytes formats a size in binary units, such as "1.5 GiB".
func Bytes[T int | int64 | uint64](bytes T) string {
	const step = 1024
	if bytes < step {
		return fmt.Sprintf("%d B", bytes)
	}
	value, unit := float64(bytes), ""
	for _, unit = range []string{"KiB", "MiB", "GiB", "TiB"} {
		if value /= step; value < step {
			break
		}
	}
	return fmt.Sprintf("%.1f %s", value, unit)
}

// Count formats a number with a regular noun, such as "1 pod" or "2 pods".
func Count[T int | int32 | int64 | uint64](n T, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
