package e2e

import (
	"bytes"
	"debug/elf"
	endian "encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A wallClock sets the wall clock of one running process, without affecting its monotonic clock or
// other processes.
//
// Go reads the time from the vDSO, a page of code that the kernel maps into each process. wallClock
// replaces that process's clock_gettime with code that makes the system call and adds an offset to
// the wall clock.
type wallClock struct {
	mem    string // the path of the process's `/proc/PID/mem` file
	offset int64  // the address at which the clock offset (in seconds) is stored
}

// clockGettimePatch is the machine code that replaces `clock_gettime` in the vDSO:
//
//	mov  eax, 228; syscall     read the kernel's clock
//	test edi, edi; jne out     CLOCK_REALTIME is 0
//	mov  rcx, [offset]; add [rsi], rcx
//	out: ret
//
// The code is followed by eight bytes that hold the clock offset.
var clockGettimePatch = []byte{
	0xb8, 228, 0, 0, 0, 0x0f, 0x05,
	0x85, 0xff, 0x75, 0x0a,
	0x48, 0x8b, 0x0d, 6, 0, 0, 0, 0x48, 0x01, 0x0e,
	0xc3, 0, 0,
	0, 0, 0, 0, 0, 0, 0, 0,
}

// errCannotSetClock is returned if the system does not allow patching another process.
var errCannotSetClock = errors.New("the clock of a process cannot be set here")

// startWithClock starts a process whose wall clock can be set. The vDSO is patched before the
// process executes its first instruction, so no thread can be running the patched code.
func startWithClock(cmd *exec.Cmd) (*wallClock, error) { return startWithOffset(cmd, 0) }

// startWithOffset is like [startWithClock], but the clock has an offset from the start.
func startWithOffset(cmd *exec.Cmd, offset time.Duration) (c *wallClock, err error) {
	runtime.LockOSThread() // ptrace calls must come from one thread
	defer runtime.UnlockOSThread()
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Ptrace = true
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(errCannotSetClock, err, cmd.Process.Kill())
		}
	}()
	pid := cmd.Process.Pid
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(pid, &status, 0, nil); err != nil || !status.Stopped() {
		return nil, fmt.Errorf("the process did not stop at startup: %v, %w", status, err)
	}
	c = &wallClock{mem: fmt.Sprintf("/proc/%d/mem", pid)}
	at, err := findClockGettime(pid)
	if err != nil {
		return nil, err
	}
	if err := c.writeMemory(at, clockGettimePatch); err != nil {
		return nil, err
	}
	c.offset = at + int64(len(clockGettimePatch)) - 8
	if err := c.setOffset(offset); err != nil {
		return nil, err
	}
	return c, syscall.PtraceDetach(pid)
}

// findClockGettime returns the address of the vDSO's clock_gettime in a process.
func findClockGettime(pid int) (int64, error) {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(maps)) {
		if !strings.HasSuffix(line, "[vdso]\n") {
			continue
		}
		from, rest, _ := strings.Cut(line, "-")
		to, _, _ := strings.Cut(rest, " ")
		start, err := strconv.ParseInt(from, 16, 64)
		if err != nil {
			return 0, err
		}
		end, err := strconv.ParseInt(to, 16, 64)
		if err != nil {
			return 0, err
		}
		mem, err := os.Open(fmt.Sprintf("/proc/%d/mem", pid))
		if err != nil {
			return 0, err
		}
		defer mem.Close()
		image := make([]byte, end-start)
		if _, err := mem.ReadAt(image, start); err != nil {
			return 0, err
		}
		file, err := elf.NewFile(bytes.NewReader(image))
		if err != nil {
			return 0, err
		}
		symbols, err := file.DynamicSymbols()
		if err != nil {
			return 0, err
		}
		for _, s := range symbols {
			if s.Name == "__vdso_clock_gettime" && s.Size >= uint64(len(clockGettimePatch)) {
				return start + int64(s.Value), nil
			}
		}
	}
	return 0, errors.New("the vDSO has no clock_gettime that can be patched")
}

// setOffset sets the wall clock's offset from the system clock, in whole seconds.
func (c *wallClock) setOffset(by time.Duration) error {
	return c.writeMemory(c.offset, endian.LittleEndian.AppendUint64(nil, uint64(int64(by/time.Second))))
}

func (c *wallClock) writeMemory(at int64, data []byte) error {
	mem, err := os.OpenFile(c.mem, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = mem.WriteAt(data, at)
	return errors.Join(err, mem.Close())
}
