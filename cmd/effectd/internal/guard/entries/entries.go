// Package entries puts `effectd guard` into the entries of an MCP client's configuration, and takes it
// out again.
//
// The package maintains the following invariants:
//
//	E1  An entry is guarded only if [Undo] restores its bytes from the guarded entry alone.
//	E2  No server is started. A remote server is contacted only with the user's consent, and its entry
//	    changes only if the connection has worked.
//	E3  Variables stay unexpanded, and no header's value or URL query moves into a command line.
//	E4  An entry is not guarded if its client merges its command line, URL or headers with another file's.
package entries

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/guard"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/remote"
)

// Options state how to guard a file.
type Options struct {
	guard.Choices          // added to an entry's earlier choices
	Forget        []string // earlier choices to remove
	DistrustHints bool
	Only          []string
	// Scope has the entries of all files in this run, to which the choices and Only may refer.
	Scope  []*clientconfig.Entry
	Layers clientconfig.Layers // around those files

	Program    string // the absolute path of effectd
	IsPortable bool   // entries name the program as "effectd"
	Data, Hold string // values for these flags; empty keeps an entry's own
	NewData    string // the --data of newly guarded entries, unless Data is set
	Getenv     func(string) string

	// Agree asks whether to contact a remote server that Only does not name.
	Agree   func(server, host string) bool
	Connect func(remote.Options) error
}

// A Report describes an entry after the edit.
type Report struct {
	Name       string   `json:"name"`
	Project    string   `json:"project,omitzero"`
	Guarded    bool     `json:"guarded"`
	Changed    bool     `json:"changed"`
	Reason     string   `json:"reason,omitzero"` // why the entry was left as it was
	TrustHints bool     `json:"trust_hints,omitzero"`
	ReadOnly   []string `json:"read_only,omitempty"`
	Allow      []string `json:"allow,omitempty"`
	Ask        []string `json:"ask,omitempty"`
	ErrorsFail []string `json:"errors_fail,omitempty"`
	Warnings   []string `json:"warnings,omitempty"`
}

// Guard returns the guarded text of a file. The options must have passed [Options.Check].
func Guard(f *clientconfig.File, o Options) ([]byte, []Report) {
	isAdjustment := o.isAdjustment()
	return o.edit(f, func(e *clientconfig.Entry, d clientconfig.Draft) error {
		if e.IsForWindows(o.Getenv) {
			return o.refuseWindows(d)
		}
		if err := e.CheckLoaded(o.Getenv); err != nil {
			return withUndoHint(err, d)
		}
		if isGuarded(d) {
			o.applyChoices(e, d)
			return e.CheckServerRules(d.Command(), o.Getenv)
		}
		if layer, ok := o.findDefinition(e); ok {
			return fmt.Errorf("it has only settings for the server in %s; guard that file", layer.Path)
		}
		if isAdjustment {
			return errors.New("the choices concern only other servers; to guard it, name it in --only")
		}
		original := d.Text()
		if err := o.guardEntry(e, d); err != nil {
			return err
		}
		if !isGuarded(d) { // a value that was moved to "args" cannot be read back
			return errors.New("it has text that is not valid Unicode; correct the entry, and save the file as UTF-8")
		}
		setFlag(d, "--data", o.NewData)
		o.applyChoices(e, d)
		if back := d.Clone(); restore(e, back) != nil || back.Text() != original {
			return errors.New("--undo could not restore its exact text; write its member names without escapes") // invariant E1
		}
		if err := e.CheckServerRules(d.Command(), o.Getenv); err != nil {
			return err
		}
		if i := slices.IndexFunc(urlMembers, e.Draft().Has); i >= 0 {
			return o.connect(e, e.Draft(), urlMembers[i])
		}
		return nil
	})
}

func withUndoHint(err error, d clientconfig.Draft) error {
	if isGuarded(d) {
		return fmt.Errorf("%w; use --undo, and guard the file again", err)
	}
	return err
}

func (o *Options) refuseWindows(d clientconfig.Draft) error {
	const cause = "its client runs on Windows, which cannot start this Linux program; "
	if isGuarded(d) {
		return errors.New(cause + "remove the guard with --undo")
	}
	return fmt.Errorf(cause+"use the client inside WSL, or write an entry that runs wsl.exe --exec %s guard --name NAME -- COMMAND", o.Program)
}

// Undo returns the text of a file without its guards.
func Undo(f *clientconfig.File, only []string) ([]byte, []Report) {
	return (&Options{Only: only}).edit(f, restore)
}

// DataDir returns the first --data of a guarded entry, or "".
func DataDir(f *clientconfig.File, getenv func(string) string) (string, error) {
	for _, e := range f.Entries {
		if dir := valueOf(e.Draft(), "--data"); dir != "" {
			dir, err := e.Expand(dir, getenv)
			if err != nil {
				return "", fmt.Errorf("read the --data of %s: %w", e.Name, err)
			}
			return dir, nil
		}
	}
	return "", nil
}

func (o *Options) edit(f *clientconfig.File, change func(*clientconfig.Entry, clientconfig.Draft) error) (text []byte, reports []Report) {
	text = f.Edit(func(e *clientconfig.Entry, d clientconfig.Draft) bool {
		if layer, ok := o.findDefinition(e); ok && layer.IsEdited { // that file reports the server
			return false
		}
		r, before := Report{Name: e.Name, Project: e.Project}, d.Text()
		if !isSelected(e, o.Only) {
			r.Reason = "--only does not name it"
		} else if err := change(e, d); err != nil {
			r.Reason, d = err.Error(), e.Draft()
		} else {
			r.Changed = d.Text() != before
		}
		r.Guarded, r.TrustHints, r.Warnings = isGuarded(d), valueOf(d, trustFlag) == "true", o.findWarnings(e, d)
		r.ReadOnly, r.Allow, r.Ask, r.ErrorsFail = listOf(d, "--read-only"), listOf(d, "--allow"), listOf(d, askFlag), listOf(d, "--errors-fail")
		if r.Guarded && r.Reason == "" && isGuarded(e.Draft()) {
			if err := o.renewSignIn(e, d); err != nil {
				r.Warnings = append(r.Warnings, "its sign-in could not be checked or renewed: "+err.Error())
			}
		}
		reports = append(reports, r)
		return r.Changed
	})
	return text, reports
}

func isSelected(e *clientconfig.Entry, only []string) bool {
	return len(only) == 0 || slices.Contains(only, e.Name)
}

func (o *Options) findWarnings(e *clientconfig.Entry, d clientconfig.Draft) (warnings []string) {
	if !isGuarded(d) {
		return nil
	}
	drafts := o.withLayers(e, d)
	for _, name := range []string{"EFFECTD_DATA", "XDG_STATE_HOME", "HOME"} {
		setsName := func(d clientconfig.Draft) bool { return d.Child(e.Dialect.EnvMember()).Has(name) }
		if slices.ContainsFunc(drafts, setsName) && !filepath.IsAbs(valueOf(d, "--data")) {
			warnings = append(warnings, `its "`+e.Dialect.EnvMember()+`" sets `+name+", so its guard may use another ledger; give the entry an absolute --data")
		}
	}
	if program := d.Command()[0]; len(o.Ask) > 0 && valueOf(d, askFlag) != "" && filepath.IsAbs(program) && program != o.Program {
		warnings = append(warnings, "it runs "+program+", which rejects --ask if it is 0.5.0; upgrade that program, or use --undo and guard the entry again")
	}
	if valueOf(d, "--hold") == "" {
		for _, d := range drafts {
			warnings = append(warnings, findShortTimeouts(e, d)...)
		}
	}
	return slices.Concat(slices.Compact(warnings), o.findOverruled(e, d), o.findLayerWarnings(e, d))
}

// findShortTimeouts returns a warning for each timeout that can end before the default hold.
func findShortTimeouts(e *clientconfig.Entry, d clientconfig.Draft) (warnings []string) {
	const format = "its %q can cancel a write that is waiting for you; raise it to %v, or pass a shorter --hold"
	hold := guard.LongHold
	if e.Dialect == clientconfig.Opencode {
		hold = guard.DefaultHold
	}
	enough := hold.Truncate(time.Minute) + time.Minute
	timeout := cmp.Or(d.Scalar("timeout"), d.Child("timeout").Scalar("execution"))
	// A smaller number is in seconds, for another client.
	if ms, _ := strconv.ParseInt(timeout, 10, 64); ms >= 5000 && ms <= hold.Milliseconds() {
		warnings = append(warnings, fmt.Sprintf(format, "timeout", enough.Milliseconds()))
	}
	if s, _ := strconv.ParseFloat(d.Scalar("tool_timeout_sec"), 64); s > 0 && s <= hold.Seconds() {
		warnings = append(warnings, fmt.Sprintf(format, "tool_timeout_sec", enough.Seconds()))
	}
	return warnings
}

// guardEntry also guards a local server that is turned off, so that it is guarded when it is turned on.
func (o *Options) guardEntry(e *clientconfig.Entry, d clientconfig.Draft) error {
	if err := guard.CheckName(e.Name); err != nil {
		return fmt.Errorf("its name %w; rename it", err)
	}
	if err := o.checkLayers(e); err != nil {
		return err
	}
	prefix := append([]string{o.programFor(e, d), "guard"}, flagWords("--name", e.Name)...)
	words, isRemote := d.Command(), slices.ContainsFunc(urlMembers, d.Has)
	switch {
	case hasDuplicates(d.Names()):
		return errors.New("it has two members of the same name")
	case isRemote == d.Has("command"):
		return errors.New(`it must have either a "command" or a "url"`)
	case slices.ContainsFunc(o.withLayers(e, d), runsElsewhere):
		return errors.New("the client runs it in another environment, from which guard may not reach the ledger")
	case isRemote:
		return o.guardRemote(e, d, prefix)
	case words == nil && e.Dialect == clientconfig.Opencode:
		return errors.New(`its "command" must be a list of strings`)
	case words == nil:
		return errors.New(`its "command" must be a string, and its "args" a list of strings`)
	case runs(words, "mcp") && slices.Contains(words, "--entry"):
		return errors.New("effectd wrap has replaced it; to move it to guard, run effectd unwrap on this file first")
	case runs(words, "mcp") && filepath.Base(words[0]) == "effectd":
		return errors.New("it is effectd's own server, whose calls already go through a ledger")
	case d.Scalar("sandboxEnabled") == "true":
		return errors.New("the client runs it in a sandbox, from which guard may not reach the ledger")
	case e.Dialect != clientconfig.Opencode && includesArguments(words[0]):
		return errors.New(`its "command" seems to include arguments; move them to "args"`)
	}
	d.Prepend(append(prefix, "--"))
	return nil
}

func runsElsewhere(d clientconfig.Draft) bool {
	return cmp.Or(d.Scalar("environment_id"), d.Scalar("experimental_environment"), "local") != "local"
}

func hasDuplicates(names []string) bool {
	return len(slices.Compact(slices.Sorted(slices.Values(names)))) < len(names)
}

// includesArguments distinguishes "npx -y server", which some clients split, from a path with spaces.
func includesArguments(command string) bool {
	first, _, hasSpace := strings.Cut(command, " ")
	if !hasSpace {
		return false
	}
	info, err := os.Stat(first)
	isProgram := err == nil && !info.IsDir()
	return isProgram || !strings.ContainsAny(first, `/\$`)
}

// programFor returns effectd's path if the client might not find it by name. Clients search the
// entry's own PATH, if it sets one.
func (o *Options) programFor(e *clientconfig.Entry, d clientconfig.Draft) string {
	hidesProgram := func(d clientconfig.Draft) bool {
		path := d.Child(e.Dialect.EnvMember()).Scalar("PATH")
		return path != "" && !strings.Contains(path, "PATH") && !slices.Contains(filepath.SplitList(path), filepath.Dir(o.Program))
	}
	if o.IsPortable && !slices.ContainsFunc(o.withLayers(e, d), hidesProgram) {
		return "effectd"
	}
	return o.Program
}

func restore(e *clientconfig.Entry, d clientconfig.Draft) error {
	if !isGuarded(d) {
		return nil
	}
	words := d.Command()
	if i := slices.Index(words, "--"); i > 0 && i+1 < len(words) {
		d.Strip(i + 1)
		return nil
	}
	return restoreRemote(e.Dialect, d)
}
