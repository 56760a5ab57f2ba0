package execcall

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/dispatcher/internal/procgroup"
)

var errNoCgroup = errors.New("this process is not running in a cgroup v2 that allows it to create child cgroups")

// A cgroup is the Linux control group in which one program and its descendants run. It is a child
// of this process's own cgroup. A process cannot leave it unless the process has write access to
// another cgroup.
type cgroup struct {
	path string
	cmd  *exec.Cmd
}

// cgroupPrefix returns the name prefix shared by all of an owner's cgroups.
func cgroupPrefix(owner string) string { return "effectd-" + owner + "-" }

// EndLeft kills any programs that were left running when an earlier process with the same owner was
// killed. The caller must ensure that the earlier process has exited.
func EndLeft(owner string) {
	parent, err := ownCgroupDir()
	if err != nil {
		return
	}
	left, _ := filepath.Glob(filepath.Join(parent, cgroupPrefix(owner)+"*"))
	for _, path := range left {
		g := &cgroup{path: path}
		g.kill()
		if g.waitEmpty() {
			g.remove()
		}
	}
}

func newCgroup(owner string) (*cgroup, error) {
	parent, err := ownCgroupDir()
	if err != nil {
		return nil, err
	}
	g := &cgroup{path: filepath.Join(parent, cgroupPrefix(owner)+strings.ToLower(rand.Text()))}
	if err := os.Mkdir(g.path, 0o755); err != nil {
		return nil, err
	}
	// this file does not exist before Linux 5.14
	if _, err := os.Stat(g.filePath("cgroup.kill")); err != nil {
		g.remove()
		return nil, err
	}
	return g, nil
}

// ownCgroupDir returns the directory of this process's cgroup.
func ownCgroupDir() (string, error) {
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return "", err
	}
	return findCgroupDir(string(groups), string(mounts))
}

// findCgroupDir finds the cgroup directory, given the contents of /proc/self/cgroup and
// /proc/self/mountinfo.
func findCgroupDir(groups, mounts string) (string, error) {
	own := ""
	for line := range strings.Lines(groups) {
		if path, ok := strings.CutPrefix(strings.TrimSpace(line), "0::"); ok {
			own = path
		}
	}
	for line := range strings.Lines(mounts) {
		mount, kind, _ := strings.Cut(line, " - ")
		fields := strings.Fields(mount)
		if !strings.HasPrefix(kind, "cgroup2 ") || len(fields) < 5 {
			continue
		}
		below, err := filepath.Rel(fields[3], own)
		if err == nil && own != "" && filepath.IsLocal(below) {
			return filepath.Join(fields[4], below), nil
		}
	}
	return "", errNoCgroup
}

func (g *cgroup) filePath(name string) string { return filepath.Join(g.path, name) }

// start starts cmd directly inside the cgroup, so that the command never runs outside it.
func (g *cgroup) start(cmd *exec.Cmd) error {
	dir, err := os.Open(g.path)
	if err != nil {
		return err
	}
	defer dir.Close()
	g.cmd = cmd
	cmd.SysProcAttr.UseCgroupFD, cmd.SysProcAttr.CgroupFD = true, int(dir.Fd())
	return cmd.Start()
}

func (g *cgroup) kill() {
	discardUnsentOnExit(g.listProcesses())
	_ = os.WriteFile(g.filePath("cgroup.kill"), []byte("1"), 0)
}

func (g *cgroup) wait() runResult {
	defer procgroup.Tie(g.cmd.Process.Pid)()
	waitExited(g.cmd.Process.Pid)
	out := runResult{containedBy: HeldByCgroup, killed: len(g.listProcesses())}
	g.kill()
	out.outputErr = g.cmd.Wait()
	out.status = g.cmd.ProcessState.Sys().(syscall.WaitStatus)
	out.allExited = g.waitEmpty()
	if out.allExited {
		g.remove()
	}
	return out
}

// listProcesses returns the processes in the group and its descendants.
func (g *cgroup) listProcesses() (pids []int) {
	g.walk(func(dir string) {
		list, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
		for field := range strings.FieldsSeq(string(list)) {
			if pid, err := strconv.Atoi(field); err == nil {
				pids = append(pids, pid)
			}
		}
	})
	return pids
}

// waitEmpty waits until the cgroup and its descendants contain no processes. It returns false on
// timeout.
func (g *cgroup) waitEmpty() bool {
	f, err := os.Open(g.filePath("cgroup.events"))
	if err != nil {
		return false
	}
	defer f.Close()
	for text := make([]byte, 256); ; {
		n, err := f.ReadAt(text, 0)
		if n == 0 {
			return err == nil
		}
		if strings.Contains(string(text[:n]), "populated 0") {
			return true
		}
		changed, err := unix.Poll([]unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLPRI}}, int(killTimeout.Milliseconds()))
		if changed == 0 && !errors.Is(err, unix.EINTR) {
			return false
		}
	}
}

// remove removes the empty group. It ignores errors, because a leftover group is harmless.
func (g *cgroup) remove() {
	var dirs []string
	g.walk(func(dir string) { dirs = append(dirs, dir) })
	for i := len(dirs) - 1; i >= 0; i-- {
		_ = os.Remove(dirs[i])
	}
}

// walk calls f for the group's directory and all its descendants, parents first.
func (g *cgroup) walk(f func(dir string)) {
	_ = filepath.WalkDir(g.path, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			f(path)
		}
		return nil
	})
}
