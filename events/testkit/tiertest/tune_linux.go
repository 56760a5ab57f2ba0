package tiertest

import "syscall"

// memoryDir returns a memory-backed directory in which tests can store ledgers and run binaries, or
// "" if there is none. It checks the free space and the mount flags, because containers often limit
// /dev/shm to 64 MiB and mount it with noexec.
func memoryDir() string {
	const dir, minFree = "/dev/shm", 3 << 30
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) != nil || fs.Flags&syscall.MS_NOEXEC != 0 || fs.Bavail*uint64(fs.Bsize) < minFree {
		return ""
	}
	return dir
}
