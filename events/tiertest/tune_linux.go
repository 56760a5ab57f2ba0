package tiertest

import "syscall"

// memoryDir returns a memory-backed directory that is suitable for ledgers and test programs, or ""
// if there is none. Containers often mount /dev/shm with only 64 MiB and noexec.
func memoryDir() string {
	const dir, minFree = "/dev/shm", 3 << 30
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) != nil || fs.Flags&syscall.MS_NOEXEC != 0 || fs.Bavail*uint64(fs.Bsize) < minFree {
		return ""
	}
	return dir
}
