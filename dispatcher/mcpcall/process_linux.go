package mcpcall

import "syscall"

// processAttributes puts a server into its own process group, and kills it if this process dies.
func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
