// Package entries puts `effectd guard` into the entries of an MCP client's configuration, and takes it
// out again.
//
// The package maintains the following invariants:
//
//	E1  An entry is guarded only if [Undo] restores its bytes from the guarded entry alone.
//	E2  No server is started. A remote server is contacted only with the user's consent, and its entry
//	    changes only if the connection has worked.
//	E3  Variables stay unexpanded, and no header's value or URL query moves into a command line.
package entries

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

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
	ErrorsFail []string `json:"errors_fail,omitempty"`
	Warnings   []string `json:"warnings,omitempty"`
}

// Guard returns the guarded text of a file. It fails if an option names something that the file lacks.
func Guard(f *clientconfig.File, o Options) ([]byte, []Report, error) {
	if err := o.checkChoices(f); err != nil {
		return nil, nil, err
	}
	isAdjustment := o.isAdjustment(f)
	return edit(f, o.Only, func(e *clientconfig.Entry, d clientconfig.Draft) error {
		if isGuarded(d) {
			o.applyChoices(e, d)
			return nil
		}
		if isAdjustment {
			return errors.New("the choices concern only other servers; to guard it, name it in --only")
		}
		if err := o.guardEntry(e, d); err != nil {
			return err
		}
		if !isGuarded(d) { // a value that was moved to "args" cannot be read back
			return errors.New("it has text that is not valid Unicode; correct the entry, and save the file as UTF-8")
		}
		setFlag(d, "--data", o.NewData)
		o.applyChoices(e, d)
		if back := clientconfig.NewDraft(d.Text()); restore(back) != nil || back.Text() != e.Text() {
			return errors.New("--undo could not restore its exact text; write its member names without escapes") // invariant E1
		}
		return nil
	})
}

// Undo returns the text of a file without its guards.
func Undo(f *clientconfig.File, only []string) ([]byte, []Report, error) {
	return edit(f, only, func(_ *clientconfig.Entry, d clientconfig.Draft) error { return restore(d) })
}

// DataDir returns the first --data of a guarded entry, or "".
func DataDir(f *clientconfig.File, getenv func(string) string) (string, error) {
	for _, e := range f.Entries {
		if dir := valueOf(clientconfig.NewDraft(e.Text()), "--data"); dir != "" {
			dir, err := e.Expand(dir, getenv)
			if err != nil {
				return "", fmt.Errorf("read the --data of %s: %w", e.Name, err)
			}
			return dir, nil
		}
	}
	return "", nil
}

func edit(f *clientconfig.File, only []string, change func(*clientconfig.Entry, clientconfig.Draft) error) (text []byte, reports []Report, err error) {
	for _, name := range only {
		if !slices.ContainsFunc(f.Entries, func(e *clientconfig.Entry) bool { return e.Name == name }) {
			return nil, nil, fmt.Errorf("--only names %q, but the file's servers are %s", name, listNames(f))
		}
	}
	texts := map[*clientconfig.Entry]string{}
	for _, e := range f.Entries {
		d, r := clientconfig.NewDraft(e.Text()), Report{Name: e.Name, Project: e.Project}
		before := d.Text()
		if !isSelected(e, only) {
			r.Reason = "--only does not name it"
		} else if err := change(e, d); err != nil {
			r.Reason, d = err.Error(), clientconfig.NewDraft(e.Text())
		} else if r.Changed = d.Text() != before; r.Changed {
			texts[e] = d.Text()
		}
		r.Guarded, r.TrustHints, r.Warnings = isGuarded(d), valueOf(d, trustFlag) == "true", findWarnings(d)
		r.ReadOnly, r.Allow, r.ErrorsFail = listOf(d, "--read-only"), listOf(d, "--allow"), listOf(d, "--errors-fail")
		reports = append(reports, r)
	}
	return f.Replace(texts), reports, nil
}

func isSelected(e *clientconfig.Entry, only []string) bool {
	return len(only) == 0 || slices.Contains(only, e.Name)
}

func listNames(f *clientconfig.File) string {
	var names []string
	for _, e := range f.Entries {
		names = append(names, e.Name)
	}
	return strings.Join(names, ", ")
}

func findWarnings(d clientconfig.Draft) (warnings []string) {
	if !isGuarded(d) {
		return nil
	}
	for _, name := range []string{"EFFECTD_DATA", "XDG_STATE_HOME", "HOME"} {
		if d.Child("env").Has(name) && !filepath.IsAbs(valueOf(d, "--data")) {
			warnings = append(warnings, `its "env" sets `+name+", so its guard may use another ledger; give the entry an absolute --data")
		}
	}
	// A smaller number is in seconds, for another client.
	if ms, _ := strconv.Atoi(d.Scalar("timeout")); ms >= 5000 && ms <= 50_000 && valueOf(d, "--hold") == "" {
		warnings = append(warnings, `its "timeout" can cancel a write that is waiting for you; raise it to 60000, or pass a shorter --hold`)
	}
	return warnings
}

// guardEntry also guards a local server that is turned off, so that it is guarded when it is turned on.
func (o *Options) guardEntry(e *clientconfig.Entry, d clientconfig.Draft) error {
	if err := guard.CheckName(e.Name); err != nil {
		return fmt.Errorf("its name %w; rename it", err)
	}
	prefix := append([]string{o.programFor(d), "guard"}, flagWords("--name", e.Name)...)
	words, isRemote := d.Command(), slices.ContainsFunc(urlMembers, d.Has)
	switch {
	case hasDuplicates(d.Names()):
		return errors.New("it has two members of the same name")
	case isRemote == d.Has("command"):
		return errors.New(`it must have either a "command" or a "url"`)
	case isRemote:
		return o.guardRemote(e, d, prefix)
	case words == nil:
		return errors.New(`its "command" must be a string, and its "args" a list of strings`)
	case runs(words, "mcp") && slices.Contains(words, "--entry"):
		return errors.New("effectd wrap has replaced it; to move it to guard, run effectd unwrap on this file first")
	case runs(words, "mcp") && filepath.Base(words[0]) == "effectd":
		return errors.New("it is effectd's own server, whose calls already go through a ledger")
	case d.Scalar("sandboxEnabled") == "true":
		return errors.New("the client runs it in a sandbox, from which guard may not reach the ledger")
	case includesArguments(words[0]):
		return errors.New(`its "command" seems to include arguments; move them to "args"`)
	}
	d.Prepend(append(prefix, "--"))
	return nil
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
func (o *Options) programFor(d clientconfig.Draft) string {
	path := d.Child("env").Scalar("PATH")
	isFound := path == "" || strings.Contains(path, "PATH") || slices.Contains(filepath.SplitList(path), filepath.Dir(o.Program))
	if o.IsPortable && isFound {
		return "effectd"
	}
	return o.Program
}

func restore(d clientconfig.Draft) error {
	if !isGuarded(d) {
		return nil
	}
	words := d.Command()
	if i := slices.Index(words, "--"); i > 0 && i+1 < len(words) {
		d.Strip(i + 1)
		return nil
	}
	return restoreRemote(d)
}
