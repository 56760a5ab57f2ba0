package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
)

// confirm prints the statement to standard error (invariant M3) and prompts for confirmation,
// unless --yes is set. If standard input is empty and is not a terminal, confirm assumes that the
// answer is yes, because scripts for released versions rely on that.
func (e *env) confirm(yes bool, show func(*page)) error {
	if yes && e.json {
		return nil
	}
	e.notePage(show)
	if yes {
		return nil
	}
	answer, err := e.prompt("Sign this?")
	if answer == "" && errors.Is(err, io.EOF) && !isTerminal(e.in) {
		e.note("yes (assumed, because standard input is empty and is not a terminal)")
		e.note("warning: signing without confirmation although --yes is missing; in a script, pass --yes")
		return nil
	}
	return checkAnswer(answer, "nothing was signed")
}

// requireConsent shows what a command would do, and asks unless --yes is set. Empty input is not consent.
func (e *env) requireConsent(yes bool, question string, show func(*page)) error {
	e.notePage(show)
	if yes {
		return nil
	}
	answer, err := e.prompt(question)
	if err != nil {
		e.note("")
	}
	return checkAnswer(answer, "nothing was changed")
}

// yesFlag is the flag of a command that asks before it does something that cannot be undone.
type yesFlag struct {
	Yes bool `short:"y" help:"Do not ask for confirmation on a terminal."`
}

// asks reports whether the command asks for confirmation. It does so only if a person can see and
// answer the question, because a script that was started on a terminal would otherwise hang.
func (f yesFlag) asks(e *env) bool {
	return !f.Yes && !e.json && isTerminal(e.in) && !isBackgroundJob(e.in) && (isTerminal(e.err) || !isFile(e.err))
}

// isBackgroundJob reports whether another process group controls the terminal, so that a read from it
// would stop this process.
func isBackgroundJob(terminal io.Reader) bool {
	f, ok := terminal.(*os.File)
	if !ok {
		return false
	}
	group, err := unix.IoctlGetInt(int(f.Fd()), unix.TIOCGPGRP)
	return err == nil && group != unix.Getpgrp()
}

// isFile reports whether w is a regular file or a device, rather than a pipe or a socket.
func isFile(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0
}

// ask shows the consequences of a command and asks whether to go on, if [yesFlag.asks] is true.
func (f yesFlag) ask(e *env, question string, show func(*page)) error {
	if !f.asks(e) {
		return nil
	}
	e.notePage(show)
	answer, _ := e.prompt(question) // an error leaves the answer empty
	return checkAnswer(answer, "nothing was changed")
}

// prompt asks a question and reads one line. It returns early if the command is interrupted.
func (e *env) prompt(question string) (string, error) {
	_, _ = fmt.Fprint(e.err, sanitize(question)+" [y/N] ")
	type line struct {
		text string
		err  error
	}
	read := make(chan line, 1)
	go func() {
		text, err := bufio.NewReader(e.in).ReadString('\n')
		read <- line{text, err}
	}()
	select {
	case l := <-read:
		return l.text, l.err
	case <-e.ctx.Done():
		e.note("")
		return "", e.ctx.Err()
	}
}

func checkAnswer(answer, otherwise string) error {
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return clierr.Hint(errors.New(otherwise), "answer yes at the prompt, or pass --yes")
}
