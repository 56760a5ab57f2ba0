package mcpcall

import "syscall"

// processAttributes returns attributes that start a server in its own process group and make the
// kernel kill it if this process dies.
func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
