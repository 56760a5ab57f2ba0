package home

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// birthTime returns a file's creation time in Unix nanoseconds, or 0 if the file system does not
// record it. Copying a file never preserves this time.
func birthTime(path string) int64 {
	var s unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME, &s); err != nil || s.Mask&unix.STATX_BTIME == 0 {
		return 0
	}
	return s.Btime.Sec*1e9 + int64(s.Btime.Nsec)
}

// machineID returns "" if the machine does not have an ID, as is the case in many containers.
func machineID() string {
	for _, file := range []string{"/etc/machine-id", "/var/lib/dbus/machine-id"} {
		text, err := os.ReadFile(file)
		if id := strings.TrimSpace(string(text)); err == nil && len(id) >= 32 {
			return id
		}
	}
	return ""
}
