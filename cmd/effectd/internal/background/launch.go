package background

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/effectd/effectd/embedded/child"
	"github.com/effectd/effectd/events/nodefile"
)

const rootKeyFileVariable = "EFFECTD_ROOT_KEY_FILE"

// launchDetached runs [Launch] in a child process, whose exit orphans the node (invariant B4).
func (n Node) launchDetached(ctx context.Context) (info nodefile.Info, err error) {
	program, err := ownProgram()
	dir, dirErr := filepath.Abs(n.Home.Dir())
	if err := errors.Join(err, dirErr, CheckStartable(n.Home)); err != nil {
		return info, err
	}
	// The file of a killed node could have the PID that the new node gets.
	if err := os.Remove(filepath.Join(dir, nodefile.Name)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return info, err
	}
	cmd := exec.CommandContext(ctx, program, "launch", dir)
	cmd.Env = n.Env
	if n.Env == nil {
		cmd.Env = child.Environ()
	}
	switch out, err := cmd.CombinedOutput(); {
	case err == nil:
	case ctx.Err() != nil:
		return info, fmt.Errorf("the node is still starting; see %s: %w", filepath.Join(dir, logName), ctx.Err())
	case len(out) > 0:
		return info, errors.New(string(out))
	default:
		return info, fmt.Errorf("start the node: %w", err)
	}
	if info, err = nodefile.Read(dir); err != nil {
		return info, err
	}
	return info, n.KeepConsole(info)
}

// Launch starts `effectd serve` for an absolute path in a session of its own, and waits until it is
// ready. It implements `effectd launch`. Other callers use [Node.Start].
func Launch(ctx context.Context, dir string) error {
	program, err := ownProgram()
	if err != nil {
		return err
	}
	log, offset, err := openLog(filepath.Join(dir, logName))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(program, "serve", "--data", dir, "--listen", "127.0.0.1:0")
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = "/", log, log, &syscall.SysProcAttr{Setsid: true}
	if file := os.Getenv(rootKeyFileVariable); file != "" { // the node has another working directory
		if file, err = filepath.Abs(file); err != nil {
			return err
		}
		cmd.Env = append(os.Environ(), rootKeyFileVariable+"="+file)
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the node: %w", err)
	}
	exited := make(chan struct{})
	go func() { _ = cmd.Wait(); close(exited) }() // cmd.ProcessState has the result
	for {
		if info, err := nodefile.Read(dir); err == nil && info.PID == cmd.Process.Pid {
			return nil
		}
		select {
		case <-exited:
			text, _ := os.ReadFile(log.Name()) // without it, the error still names the file
			text = bytes.TrimSpace(text[min(len(text), max(offset, len(text)-1000)):])
			return fmt.Errorf("the node did not start (%s); %s ends with:\n%s", cmd.ProcessState, log.Name(), text)
		case <-ctx.Done():
			return fmt.Errorf("wait for the node: %w", ctx.Err())
		case <-time.After(pollInterval):
		}
	}
}
