//go:build !linux

package mcpcall

import "syscall"

// processAttributes returns attributes that start a server in its own process group. Unlike on
// Linux, the server is not killed if this process dies; it just sees EOF on its standard input.
func processAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
