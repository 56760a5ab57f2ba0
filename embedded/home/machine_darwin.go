package home

import (
	"os/exec"
	"regexp"
	"sync"

	"golang.org/x/sys/unix"
)

// birthTime returns a number that a copy of the file does not share, or 0 if there is none. macOS
// preserves the creation time in a copy or a clone, so the file's number is added to it. Only APFS
// keeps those numbers stable and never reuses them.
func birthTime(path string) int64 {
	var file unix.Stat_t
	var system unix.Statfs_t
	if unix.Stat(path, &file) != nil || unix.Statfs(path, &system) != nil || unix.ByteSliceToString(system.Fstypename[:]) != "apfs" {
		return 0
	}
	return file.Btim.Nano() + int64(file.Ino)
}

// machineID returns the hardware's UUID, or "" if it cannot be read.
var machineID = sync.OnceValue(func() string {
	out, _ := exec.Command("/usr/sbin/ioreg", "-rd1", "-c", "IOPlatformExpertDevice").Output()
	if found := regexp.MustCompile(`"IOPlatformUUID" = "([^"]+)"`).FindSubmatch(out); found != nil {
		return string(found[1])
	}
	return ""
})
