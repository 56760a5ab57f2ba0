package main

import (
	"cmp"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/entries"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/remote"
)

// guardFileFlags apply to a client's configuration file.
type guardFileFlags struct {
	Only         []string `placeholder:"SERVER" help:"With a file: change only these servers. Naming a remote server lets guard connect to it."`
	Forget       []string `placeholder:"TOOL" help:"With a file: remove these tools from the earlier --read-only, --allow and --errors-fail."`
	NoTrustHints bool     `help:"With a file: remove an earlier --trust-hints."`
	Write        bool     `help:"Replace the file and set up the ledger, instead of printing the new configuration."`
	Undo         bool     `help:"Restore the file's original entries. This needs no --write."`
}

// A guardReport is the JSON output for a file.
type guardReport struct {
	File          string           `json:"file"`
	Written       bool             `json:"written"`
	Servers       []entries.Report `json:"servers"`
	Configuration string           `json:"configuration,omitzero"` // the new text, unless it was written
	Data          string           `json:"data,omitzero"`
	Invitation    string           `json:"invitation,omitzero"`
	Warnings      []string         `json:"warnings,omitempty"`
}

func (r *guardReport) hasGuarded() bool {
	return slices.ContainsFunc(r.Servers, func(s entries.Report) bool { return s.Guarded })
}

func (c *guardCmd) editFile(e *env) error {
	file, err := clientconfig.Read(e.resolvePath(c.Target[0]))
	if _, lookErr := exec.LookPath(c.Target[0]); err != nil && lookErr == nil && filepath.Ext(c.Target[0]) != ".json" {
		return clierr.Usage("--name is missing", guardForms)
	}
	hasChoices := hasAnyValue(c.choices()) || len(c.Forget) > 0 || c.NoTrustHints
	switch {
	case err != nil:
		return err
	case c.TrustHints && c.NoTrustHints:
		return clierr.Usage("--trust-hints and --no-trust-hints cannot be used together", guardHelp)
	case c.Undo && hasChoices:
		return clierr.Usage("--undo removes the whole guard, and takes no choices", "to remove one choice, use --forget TOOL --write")
	case c.Undo:
		return c.undoFile(e, file)
	}
	return c.guardFile(e, file)
}

// guardFile exits with 1 if no server is guarded, or if a server in --only is not.
func (c *guardCmd) guardFile(e *env, file *clientconfig.File) error {
	r := &guardReport{File: file.Path}
	o, err := c.chooseEntryOptions(e, file, r)
	if err != nil {
		return err
	}
	text, servers, err := entries.Guard(file, o)
	if err != nil {
		return clierr.Usage(err.Error()+"; nothing was changed", guardHelp)
	}
	if r.Servers = servers; e.ctx.Err() != nil {
		return e.ctx.Err()
	}
	if !c.Write {
		r.Configuration = string(text)
	} else if r.Written = r.hasGuarded(); r.Written {
		if r.Invitation, err = e.setUpGuardLedger(r.Data); err != nil {
			return fmt.Errorf("%s was not changed: %w", file.Path, err)
		}
		if err := file.Write(text); err != nil {
			return err
		}
	}
	e.printGuardReport(r)
	isMissed := func(s entries.Report) bool { return !s.Guarded && slices.Contains(c.Only, s.Name) }
	if !r.hasGuarded() || slices.ContainsFunc(servers, isMissed) {
		return exitRefused
	}
	return nil
}

func (c *guardCmd) chooseEntryOptions(e *env, file *clientconfig.File, r *guardReport) (o entries.Options, err error) {
	o = entries.Options{Choices: c.choices(), Forget: c.Forget, DistrustHints: c.NoTrustHints, Only: c.Only, Getenv: e.getenv}
	o.Connect = func(server remote.Options) error { return remote.Check(e.ctx, e.withSignIn(server, r.Data)) }
	o.Agree = func(server, host string) bool {
		if !(yesFlag{}).asks(e) || e.ctx.Err() != nil {
			return false
		}
		answer, _ := e.prompt(fmt.Sprintf("%s is a remote server. Connect to %s with the entry's credentials, and guard it?", server, host))
		return checkAnswer(answer, "") == nil
	}
	if c.Hold != nil {
		o.Hold = c.Hold.String()
	}
	if o.Program, err = findOwnProgram(); err != nil {
		return o, err
	}
	if file.IsShared(e.getenv) {
		onPath, _ := exec.LookPath("effectd")
		if o.IsPortable = onPath == o.Program; !o.IsPortable {
			r.Warnings = append(r.Warnings, "this program is not the effectd on your PATH, so new entries contain its path, which other users may not have")
		}
	}
	if strings.Contains(o.Program, "/go-build") {
		r.Warnings = append(r.Warnings, "new entries run a temporary program that go run has built; use --undo, and install effectd first")
	}
	err = c.chooseLedger(e, file, &o, r)
	return o, err
}

// chooseLedger selects the data directory, and how the entries name it. Many clients do not pass the
// variables that select a directory on to their servers.
func (c *guardCmd) chooseLedger(e *env, file *clientconfig.File, o *entries.Options, r *guardReport) (err error) {
	named, isFlag := c.Data, c.Data != "" && slices.ContainsFunc(e.connectionFlags, func(f *kong.Flag) bool { return f.Name == "data" })
	if !isFlag {
		if named, err = entries.DataDir(file, e.getenv); err != nil {
			return err
		}
	}
	if r.Data, err = (&stateDirFlag{cmp.Or(named, c.Data)}).dir(e, nil); err != nil {
		return err
	}
	word, isShared := r.Data, file.IsShared(e.getenv)
	if rest, err := filepath.Rel(e.getenv("HOME"), r.Data); isShared && err == nil && filepath.IsLocal(rest) {
		word = "~/" + rest
	}
	switch {
	case isFlag:
		if o.Data = word; isShared && filepath.IsAbs(word) {
			r.Warnings = append(r.Warnings, "the entries contain the path in --data, which other users may not have")
		}
	case r.Data == filepath.Join(e.getenv("HOME"), ".local", "state", "effectd"):
	case isShared && named == "":
		r.Warnings = append(r.Warnings, "your environment selects this ledger, and a client that does not pass it on uses ~/.local/state/effectd; "+
			"to name the ledger in the entries, pass --data")
	default:
		o.NewData = word
	}
	return nil
}

// printGuardReport prints the report. Without --write, standard output has only the configuration.
func (e *env) printGuardReport(r *guardReport) {
	if e.json {
		e.printJSON(r)
		return
	}
	p := newPage(e.out)
	if r.Configuration != "" {
		_, _ = e.out.Write([]byte(r.Configuration)) // recorded by the errorRecordingWriter
		p = newPage(e.err)
	}
	if r.hasGuarded() {
		printGuardedServers(p, r)
		printGuardSteps(p, r)
	} else {
		p.line("No server was guarded, so nothing was changed.")
	}
	if left := slices.DeleteFunc(slices.Clone(r.Servers), func(s entries.Report) bool { return s.Guarded }); len(left) > 0 {
		p.line("")
		p.line("These servers are not guarded:")
		for _, s := range left {
			p.line("  " + labelOfEntry(s) + ": " + s.Reason)
		}
	}
}

func labelOfEntry(s entries.Report) string {
	if s.Project == "" {
		return s.Name
	}
	return s.Name + " (" + s.Project + ")"
}

func printGuardedServers(p *page, r *guardReport) {
	var withoutReads, warnings []string
	list := func(tools []string) string { return cmp.Or(strings.Join(tools, ", "), "-") }
	p.row("SERVER", "READS", "ALLOWED WRITES", "ERRORS FAIL")
	for _, s := range r.Servers {
		if !s.Guarded {
			continue
		}
		if s.TrustHints {
			s.ReadOnly = append([]string{"by its hints"}, s.ReadOnly...)
		}
		p.row(labelOfEntry(s), list(s.ReadOnly), list(s.Allow), list(s.ErrorsFail))
		if len(s.ReadOnly) == 0 && !slices.Contains(s.Allow, "*") {
			withoutReads = append(withoutReads, labelOfEntry(s))
		}
		for _, w := range s.Warnings {
			warnings = append(warnings, labelOfEntry(s)+": "+w)
		}
	}
	p.line("")
	if len(withoutReads) > 0 {
		p.line("Every tool of " + list(withoutReads) + " will need your approval, even one that only reads, unless --allow names it.")
		p.line("To let reads pass, add --trust-hints, which relies on each server's own description, or --read-only TOOL.")
	}
	p.line("The arguments of every write enter the log in " + r.Data + ". Command lines, environments and headers do not.")
	p.line("Guard prevents mistakes. It does not confine an agent that has a shell or can edit this file.")
	for _, w := range append(warnings, r.Warnings...) {
		p.line("warning: " + w)
	}
	p.line("")
}

func printGuardSteps(p *page, r *guardReport) {
	switch {
	case !slices.ContainsFunc(r.Servers, func(s entries.Report) bool { return s.Changed }):
		p.line(r.File + " already has these choices.")
	case r.Written:
		p.line("Updated " + r.File + ". Restart your MCP client.")
		p.line("To remove the guards, run: effectd guard " + shellQuote(r.File) + " --undo")
	default:
		p.line(r.File + " was not changed. To replace it, run this command again with --write.")
	}
	if r.Written {
		p.line("A node is running. To stop it, run: effectd stop --data " + shellQuote(r.Data))
	}
	if r.Invitation != "" {
		p.line("To register the passkey with which you approve writes, open this link within an hour:")
		p.line("  " + r.Invitation)
	}
}

// undoFile exits with 1 if a selected entry is still guarded.
func (c *guardCmd) undoFile(e *env, file *clientconfig.File) error {
	text, servers, err := entries.Undo(file, c.Only)
	if err != nil {
		return clierr.Usage(err.Error()+"; nothing was changed", guardHelp)
	}
	if err := file.Write(text); err != nil {
		return err
	}
	var restored, kept []string
	for _, s := range servers {
		if isSelected := len(c.Only) == 0 || slices.Contains(c.Only, s.Name); s.Guarded && isSelected {
			kept, err = append(kept, labelOfEntry(s)+" is still guarded: "+s.Reason), exitRefused
		} else if s.Changed {
			restored = append(restored, labelOfEntry(s))
		}
	}
	if e.json {
		e.printJSON(guardReport{File: file.Path, Written: len(restored) > 0, Servers: servers})
		return err
	}
	p := newPage(e.out)
	if len(restored) > 0 {
		p.line("Restored " + strings.Join(restored, ", ") + " in " + file.Path + ". Restart your MCP client.")
	} else {
		p.line("No entry was restored, so " + file.Path + " was not changed.")
	}
	for _, line := range kept {
		p.line(line)
	}
	return err
}
