//go:build unix

package client

import (
	"os"
	"syscall"
)

// hasTrustedOwner reports whether a file belongs to this user or to root.
func hasTrustedOwner(info os.FileInfo) bool {
	owner := int(info.Sys().(*syscall.Stat_t).Uid)
	return owner == 0 || owner == os.Getuid()
}
