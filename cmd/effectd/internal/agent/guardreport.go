package agent

import (
	"cmp"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/entries"
	"github.com/effectd/effectd/events/base/hint"
)

// A guardRun is the result for all files of one command, and the JSON output of --all.
type guardRun struct {
	Files    []*guardReport `json:"files"`
	Failures []guardFailure `json:"failures,omitempty"`
	Others   []otherFile    `json:"others,omitempty"`

	isAll bool // otherwise there is one file, and no failure
	only  []string
}

// A guardFailure is a file that could not be read or replaced.
type guardFailure struct {
	File  string `json:"file"`
	Error string `json:"error"`
}

// An otherFile is a file that a client may load, and that --all does not change.
type otherFile struct {
	File    string   `json:"file"`
	Servers []string `json:"servers"` // those without a guard
}

// A guardReport is the JSON output for a file.
type guardReport struct {
	File          string           `json:"file"`
	Written       bool             `json:"written"`
	Servers       []entries.Report `json:"servers"`
	Configuration string           `json:"configuration,omitzero"` // the new text, in the preview of one file
	Data          string           `json:"data,omitzero"`
	Invitation    string           `json:"invitation,omitzero"`
	Warnings      []string         `json:"warnings,omitempty"`
}

func (r *guardReport) hasGuarded() bool {
	return slices.ContainsFunc(r.Servers, func(s entries.Report) bool { return s.Guarded })
}

func (r *guardReport) hasChanged() bool {
	return slices.ContainsFunc(r.Servers, func(s entries.Report) bool { return s.Changed })
}

func (run *guardRun) guardedFiles() []*guardReport {
	return slices.DeleteFunc(slices.Clone(run.Files), func(r *guardReport) bool { return !r.hasGuarded() })
}

// ledgers returns the data directories of the guarded files.
func (run *guardRun) ledgers() (dirs []string) {
	for _, r := range run.guardedFiles() {
		if !slices.Contains(dirs, r.Data) {
			dirs = append(dirs, r.Data)
		}
	}
	return dirs
}

func (run *guardRun) isSelected(s entries.Report) bool {
	return len(run.only) == 0 || slices.Contains(run.only, s.Name)
}

func labelOfEntry(s entries.Report) string {
	if s.Project == "" {
		return s.Name
	}
	return s.Name + " (" + s.Project + ")"
}

// label includes the file if there can be several.
func (run *guardRun) label(r *guardReport, s entries.Report) string {
	if run.isAll {
		return labelOfEntry(s) + " in " + r.File
	}
	return labelOfEntry(s)
}

// report prints the run, and returns the exit status. In the preview of one file, standard output has
// only the configuration.
func (run *guardRun) report(e *cli.Env, isComplete bool, printText func(*cli.Page)) error {
	switch {
	case e.JSON && run.isAll:
		e.PrintJSON(run)
	case e.JSON:
		e.PrintJSON(run.Files[0])
	case !run.isAll && run.Files[0].Configuration != "":
		_, _ = e.Out.Write([]byte(run.Files[0].Configuration)) // recorded by the ErrorRecordingWriter
		printText(cli.NewPage(e.Err))
	case len(run.Files)+len(run.Failures)+len(run.Others) == 0:
		p := cli.NewPage(e.Out)
		p.Line("No MCP server was found in the files of Claude Code, Claude Desktop, Codex, Cursor, Gemini CLI, opencode or VS Code.")
		p.Line("Add one to your client, run this command in the project's folder, or name a file instead of --all.")
	default:
		printText(cli.NewPage(e.Out))
		run.printFailures(cli.NewPage(e.Err))
	}
	if !isComplete || len(run.Failures) > 0 {
		return cli.ExitRefused
	}
	return nil
}

func (run *guardRun) printFailures(p *cli.Page) {
	if len(run.Failures) > 0 {
		p.Line("These files were left alone. Remove the cause, and run the command again:")
	}
	for _, f := range run.Failures {
		if strings.Contains(f.Error, f.File) {
			p.Line("  " + f.Error)
		} else {
			p.Line("  " + f.File + ": " + f.Error)
		}
	}
}

// reportGuard exits with 1 if no server is guarded, or if a server in --only is not.
func (run *guardRun) reportGuard(e *cli.Env) error {
	var left []string
	hasGuarded, isMissed := len(run.guardedFiles()) > 0, false
	for _, r := range run.Files {
		for _, s := range r.Servers {
			if !s.Guarded {
				left = append(left, run.label(r, s)+": "+s.Reason)
				isMissed = isMissed || slices.Contains(run.only, s.Name)
			}
		}
	}
	return run.report(e, hasGuarded && !isMissed, func(p *cli.Page) {
		if hasGuarded {
			run.printServers(p)
			run.printNotes(p)
			run.printSteps(p)
		} else {
			p.Line("No server was guarded, so nothing was changed.")
		}
		for _, other := range run.Others {
			left = append(left, strings.Join(other.Servers, ", ")+" in "+other.File+": a client may load this too, but --all does not change it; guard it separately")
		}
		printList(p, "These servers are not guarded:", left)
	})
}

func (run *guardRun) printServers(p *cli.Page) {
	list := func(tools []string) string { return cmp.Or(strings.Join(tools, ", "), "-") }
	row := func(file string, cells ...string) {
		if run.isAll {
			cells = append(cells, file)
		}
		p.Row(cells...)
	}
	row("FILE", "SERVER", "READS", "ALLOWED WRITES", "ERRORS FAIL")
	for _, r := range run.Files {
		for _, s := range r.Servers {
			reads, allowed := s.ReadOnly, list(s.Allow)
			if s.TrustHints {
				reads = append([]string{"by its hints"}, reads...)
			}
			if len(s.Ask) > 0 {
				allowed += " (asks for " + list(s.Ask) + ")"
			}
			if s.Guarded {
				row(r.File, labelOfEntry(s), list(reads), allowed, list(s.ErrorsFail))
			}
		}
	}
	p.Line("")
}

func (run *guardRun) printNotes(p *cli.Page) {
	var withoutReads, warnings []string
	for _, r := range run.guardedFiles() {
		for _, s := range r.Servers {
			if !s.Guarded {
				continue
			}
			if !s.TrustHints && len(s.ReadOnly) == 0 && !slices.Contains(s.Allow, "*") && !slices.Contains(withoutReads, labelOfEntry(s)) {
				withoutReads = append(withoutReads, labelOfEntry(s))
			}
			if s.Reason != "" && run.isSelected(s) {
				warnings = append(warnings, run.label(r, s)+": "+s.Reason)
			}
			for _, w := range s.Warnings {
				warnings = append(warnings, run.label(r, s)+": "+w)
			}
		}
		for _, w := range r.Warnings {
			if run.isAll {
				w = r.File + ": " + w
			}
			warnings = append(warnings, w)
		}
	}
	if len(withoutReads) > 0 {
		p.Line("Every tool of " + strings.Join(withoutReads, ", ") + " will need your approval, even one that only reads, unless --allow names it.")
		p.Line("To let reads pass, add --trust-hints, which relies on each server's own description, or --read-only TOOL.")
	}
	for _, r := range run.guardedFiles() {
		for _, line := range r.describeUnmatchedAsks() {
			p.Line(line)
		}
	}
	p.Line("The arguments of every write enter the log in " + strings.Join(run.ledgers(), " or ") + ". Command lines, environments and headers do not.")
	p.Line("Guard prevents mistakes. It does not confine an agent that has a shell or can edit its configuration.")
	for _, w := range warnings {
		p.Line("warning: " + w)
	}
	p.Line("")
}

func (run *guardRun) printSteps(p *cli.Page) {
	files := run.guardedFiles()
	for _, r := range files {
		switch {
		case !r.hasChanged():
			p.Line(r.File + " already has these choices.")
		case r.Written:
			p.Line("Updated " + r.File + ". Restart your MCP client.")
		default:
			p.Line(r.File + " was not changed. To replace it, run this command again with --write.")
		}
	}
	if !files[0].Written {
		return
	}
	target := "--all"
	if !run.isAll {
		target = hint.Quote(files[0].File)
	}
	if slices.ContainsFunc(files, (*guardReport).hasChanged) {
		p.Line("To remove the guards, run: effectd guard " + target + " --undo")
	}
	for _, dir := range run.ledgers() {
		p.Line("A node is running. To stop it, run: effectd stop --data " + hint.Quote(dir))
	}
	for _, r := range files {
		if r.Invitation != "" {
			p.Line("To register the passkey with which you approve writes, open this link within an hour:")
			p.Line("  " + r.Invitation)
		}
	}
}

// reportUndo exits with 1 if a selected entry is still guarded.
func (run *guardRun) reportUndo(e *cli.Env) error {
	var lines, kept []string
	for _, r := range run.Files {
		var restored []string
		for _, s := range r.Servers {
			if s.Guarded && run.isSelected(s) {
				kept = append(kept, run.label(r, s)+" is still guarded: "+s.Reason)
			} else if s.Changed {
				restored = append(restored, labelOfEntry(s))
			}
		}
		if len(restored) > 0 {
			lines = append(lines, "Restored "+strings.Join(restored, ", ")+" in "+r.File+". Restart your MCP client.")
		} else {
			lines = append(lines, "No entry was restored, so "+r.File+" was not changed.")
		}
	}
	return run.report(e, len(kept) == 0, func(p *cli.Page) {
		for _, line := range append(lines, kept...) {
			p.Line(line)
		}
	})
}
