package once

import (
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// listCaughtSignals returns the signals that must not end this process before it has reported.
func listCaughtSignals() []os.Signal {
	caught := []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT}
	if signal.Ignored(syscall.SIGHUP) { // under nohup, the program must inherit that setting
		return caught
	}
	return append(caught, syscall.SIGHUP)
}

// waitAndForward waits for a started program, and forwards signals to it in the meantime.
func waitAndForward(program *exec.Cmd, signals <-chan os.Signal) error {
	ended := make(chan error, 1)
	go func() { ended <- program.Wait() }()
	for {
		select {
		case err := <-ended:
			return err
		case s := <-signals:
			if !isFromKeyboard(s) {
				_ = program.Process.Signal(s) // the program may have just ended
			}
		}
	}
}

// isFromKeyboard reports whether the terminal has presumably sent s to the program as well. Many
// programs skip their cleanup after a second Ctrl-C.
func isFromKeyboard(s os.Signal) bool {
	if s != syscall.SIGINT && s != syscall.SIGQUIT {
		return false
	}
	terminal, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer terminal.Close()
	foreground, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP)
	return err == nil && foreground == syscall.Getpgrp()
}
