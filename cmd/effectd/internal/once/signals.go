package once

import (
	"os"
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

// waitAndForward waits for a started program, and forwards signals to it in the meantime. It returns the
// last signal, or 0.
func waitAndForward(f *family, signals <-chan os.Signal) (status syscall.WaitStatus, received syscall.Signal, err error) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		status, err = f.wait()
		flushSignals()
	}()
	for {
		select {
		case <-ended:
			if len(signals) == 0 {
				return status, received, err
			}
		case s := <-signals:
			received, _ = s.(syscall.Signal)
			if !isFromKeyboard(s) {
				_ = f.program.Process.Signal(s) // the program may have just ended
			}
		}
	}
}

// flushSignals lets pending signals reach their channels, by sending a harmless one after them. A signal
// to the whole process group can end the program before this process has handled it.
func flushSignals() {
	last := make(chan os.Signal, 1)
	signal.Notify(last, syscall.SIGWINCH)
	defer signal.Stop(last)
	if syscall.Kill(os.Getpid(), syscall.SIGWINCH) == nil {
		<-last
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
