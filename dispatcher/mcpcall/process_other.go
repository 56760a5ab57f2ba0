//go:build !linux

package mcpcall

import "syscall"

// processAttributes puts a server into its own process group. If this process dies, the server only
// sees the end of its input.
func processAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
