//go:build !linux

package child

import "syscall"

// processAttributes returns nil, because only Linux can kill a process when its parent dies.
func processAttributes() *syscall.SysProcAttr { return nil }
