package cli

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

// Confirm prints the statement to standard error (invariant M3) and prompts for confirmation,
// unless --yes is set. Empty input is not consent.
func (e *Env) Confirm(yes bool, show func(*Page)) error {
	if yes && e.JSON {
		return nil
	}
	return e.RequireYes(yes, "Sign this?", "nothing was signed", show)
}

// RequireConsent is like [Env.RequireYes] for a command that would change the ledger.
func (e *Env) RequireConsent(yes bool, question string, show func(*Page)) error {
	return e.RequireYes(yes, question, "nothing was changed", show)
}

// RequireYes shows what a command would do, and asks unless --yes is set. Any other answer than yes,
// including empty input, is an error with the text `otherwise`.
func (e *Env) RequireYes(yes bool, question, otherwise string, show func(*Page)) error {
	e.NotePage(show)
	if yes {
		return nil
	}
	answer, err := e.Prompt(question)
	if err != nil {
		e.Note("")
	}
	return CheckAnswer(answer, otherwise)
}

// YesFlag is the flag of a command that asks before it does something that cannot be undone.
type YesFlag struct {
	Yes bool `short:"y" help:"Do not ask for confirmation on a terminal."`
}

// Asks reports whether the command asks for confirmation. It does so only if a person can see and
// answer the question, because a script that was started on a terminal would otherwise hang.
func (f YesFlag) Asks(e *Env) bool {
	return !f.Yes && !e.JSON && IsTerminal(e.In) && !isBackgroundJob(e.In) && (IsTerminal(e.Err) || !isFile(e.Err))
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

// Ask shows the consequences of a command and asks whether to go on, if [YesFlag.Asks] is true.
func (f YesFlag) Ask(e *Env, question string, show func(*Page)) error {
	if !f.Asks(e) {
		return nil
	}
	e.NotePage(show)
	answer, _ := e.Prompt(question) // an error leaves the answer empty
	return CheckAnswer(answer, "nothing was changed")
}

// Prompt asks a question and reads one line. It returns early if the command is interrupted.
func (e *Env) Prompt(question string) (string, error) {
	_, _ = fmt.Fprint(e.Err, Sanitize(question)+" [y/N] ")
	type line struct {
		text string
		err  error
	}
	read := make(chan line, 1)
	go func() {
		text, err := bufio.NewReader(e.In).ReadString('\n')
		read <- line{text, err}
	}()
	select {
	case l := <-read:
		return l.text, l.err
	case <-e.Ctx.Done():
		e.Note("")
		return "", e.Ctx.Err()
	}
}

// CheckAnswer returns an error unless the answer to a prompt is yes.
func CheckAnswer(answer, otherwise string) error {
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return clierr.Hint(errors.New(otherwise), "answer yes at the prompt, or pass --yes")
}
