package cli

import (
	"errors"
	"os"
	"regexp"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file has the hints for a user who reads a copy of the log, and may have no ledger.

// logSource returns the command's flags that select a log, or zero flags if it has none.
func (e *Env) logSource() *LogSourceFlags {
	if e.Command != nil {
		if source, ok := e.Command.Target.Addr().Interface().(interface{ sourceFlags() *LogSourceFlags }); ok {
			return source.sourceFlags()
		}
	}
	return &LogSourceFlags{}
}

func (s *LogSourceFlags) sourceFlags() *LogSourceFlags { return s }

// stateCommands have [PastFlags].
var stateCommands = []string{"list", "get", "task get", "task tree", "report"}

// inheritCopyFlags makes the hints of a command that shows a copy's state read the same copy.
func (e *Env) inheritCopyFlags() {
	if !e.logSource().IsCopy() {
		return
	}
	names := []string{"export", "backup", "archive-dir"}
	switch path := e.Command.Path(); {
	case slices.Contains(stateCommands, path):
		names = append(names, "tenant", "as-of")
	case path != "replay":
		return
	}
	for _, f := range e.Command.Flags {
		if slices.Contains(names, f.Name) && !f.Target.IsZero() {
			e.ConnectionFlags = append(e.ConnectionFlags, f)
		}
	}
}

// replaceForCopy returns a command that shows the same in a copy, if c can only ask a ledger.
func (e *Env) replaceForCopy(c hint.Command) hint.Command {
	if (c.Name == "operation list" || c.Name == "user list") && e.logSource().IsCopy() {
		return e.addCopy(hint.New("replay", "--json"))
	}
	return c
}

// addCopy adds the flag that names the command's copy, if it reads one.
func (e *Env) addCopy(c hint.Command) hint.Command {
	switch s := e.logSource(); {
	case s.Export != "":
		return c.With("--export %s", s.Export)
	case s.Backup != "":
		return c.With("--backup %s", s.Backup)
	}
	return c
}

func isAbsence(code wire.Code) bool {
	return code == wire.UnknownEffect || code == wire.UnknownRun || code == wire.UnknownTask
}

func (e *Env) adviceForAbsenceInCopy(err error, refusal *wire.Error) string {
	history := e.addCopy(hint.New("history", ""))
	check := "check the name"
	if h, hasHint := errors.AsType[*clierr.HintError](err); hasHint {
		check = h.FormatNext(e.Sprintf)
	}
	switch {
	case refusal.DueTo == wire.CauseGap:
		return "check the service's records before you request the action again, and never use a new step for it; " +
			"to see what the copy may lack, run: " + e.Suggest(history.With("--type ledger-recovered"))
	case refusal.Code == wire.UnknownTask:
		return check + "; to list the copy's tasks, run: " + e.Suggest(e.addCopy(hint.New("replay", "")))
	}
	return check + "; to list the copy's effects with their runs and steps, run: " + e.Suggest(history.With("--type prepared --csv"))
}

var exportNamePattern = regexp.MustCompile(`\.(jsonl|gz|zst)$`)

// RefuseCopyAsArgument fails if an argument names a copy of the log instead of an effect or a point.
func (e *Env) RefuseCopyAsArgument(argument string) error {
	if _, err := ParseReplayPoint("", argument, e.Now()); err == nil || IsEffectName(argument) {
		return nil
	}
	flag := "--export "
	if info, err := os.Stat(e.ResolvePath(argument)); err == nil && info.IsDir() {
		flag = "--backup "
	}
	if logsource.KindOf(e.ResolvePath(argument)) == logsource.Unrecognized && !exportNamePattern.MatchString(argument) {
		return nil
	}
	name := Sanitize(hint.Quote(argument))
	return clierr.Usage(name+" is not an effect or a point in the log", "to read a copy of the log, pass "+flag+name)
}
