//go:build system || soak

package clienttest

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/events/testkit"
)

// programVariable has the path of effectd in the isolated copy of a test.
const programVariable = "CLIENTTEST_EFFECTD"

// runIsolated runs the current test again, in a new network namespace and environment.
func runIsolated(t *testing.T, program string) {
	cmd := exec.Command(testProgram(t), "-test.run=^"+t.Name()+"$", "-test.timeout=20m")
	cmd.Env = []string{programVariable + "=" + program, "TMPDIR=" + os.TempDir()}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if os.Getuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("run the test in a network namespace: %v\n%s", err, out)
	}
}

// startLoopback fails unless the network namespace is new.
func startLoopback(t *testing.T) {
	interfaces, err := net.Interfaces()
	check(t, err)
	for _, i := range interfaces {
		if i.Flags&net.FlagUp != 0 {
			t.Fatalf("the interface %s is up, want a new network namespace", i.Name)
		}
	}
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	check(t, err)
	defer unix.Close(socket)
	request, err := unix.NewIfreq("lo")
	check(t, err)
	request.SetUint16(unix.IFF_UP)
	check(t, unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request))
}

func buildEffectd(t *testing.T) string {
	return testkit.Build(t, "../..", filepath.Join(t.TempDir(), "effectd"))
}

func testProgram(t *testing.T) string {
	program, err := os.Executable()
	check(t, err)
	return program
}
