package workstation

import (
	"bytes"
	"os"
)

// IsWSL reports whether this process runs on the kernel of the Windows Subsystem for Linux.
func (env Env) IsWSL() bool {
	release, _ := os.ReadFile("/proc/sys/kernel/osrelease") // only Linux has it
	return env.hasAny("WSL_DISTRO_NAME", "WSL_INTEROP") || bytes.Contains(bytes.ToLower(release), []byte("microsoft"))
}
