package cli

import (
	"errors"
	"os"
	"regexp"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/logsource"
	"github.com/effectd/effectd/events/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file has the hints for a user who reads a copy of the log, and may have no ledger.

// copyFlag returns the flag that names the command's copy, after a space, or "".
func (e *Env) copyFlag() string {
	if e.Command == nil {
		return ""
	}
	source, ok := e.Command.Target.Addr().Interface().(interface{ formatCopyFlag() string })
	if !ok {
		return ""
	}
	return source.formatCopyFlag()
}

func (s *LogSourceFlags) formatCopyFlag() string {
	switch {
	case s.Export != "":
		return " --export " + hint.Quote(s.Export)
	case s.Backup != "":
		return " --backup " + hint.Quote(s.Backup)
	}
	return ""
}

func isAbsence(code wire.Code) bool {
	return code == wire.UnknownEffect || code == wire.UnknownRun || code == wire.UnknownTask
}

func adviceForAbsenceInCopy(err error, refusal *wire.Error, copyFlag string) string {
	check := "check the name"
	if h, hasHint := errors.AsType[*clierr.HintError](err); hasHint {
		check = h.Next
	}
	switch {
	case refusal.DueTo == wire.CauseGap:
		return "check the service's records before you request the action again, and never use a new step for it; " +
			"to see what the copy may lack, run: effectd history" + copyFlag + " --type ledger-recovered"
	case refusal.Code == wire.UnknownTask:
		return check + "; to list the copy's tasks, run: effectd replay" + copyFlag
	}
	return check + "; to list the copy's effects with their runs and steps, run: effectd history" + copyFlag + " --type prepared --csv"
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
