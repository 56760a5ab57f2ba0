package child

import "syscall"

// processAttributes makes the kernel kill the node if its parent dies.
func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
