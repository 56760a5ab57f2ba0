package agent

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/entries"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/remote"
	"github.com/effectd/effectd/cmd/effectd/internal/workstation"
)

// guardFileFlags apply to a client's configuration file.
type guardFileFlags struct {
	All          bool     `help:"Instead of one file, take your own and this project's files of every supported MCP client."`
	Only         nameList `placeholder:"SERVER,..." help:"With a file: change only these servers. Naming a remote server lets guard connect to it."`
	Forget       nameList `placeholder:"TOOL,..." help:"With a file: remove these tools from the earlier --read-only, --allow, --ask and --errors-fail."`
	NoTrustHints bool     `help:"With a file: remove an earlier --trust-hints."`
	Write        bool     `help:"Replace the file and set up the ledger, instead of printing the new configuration."`
	Undo         bool     `help:"Restore the file's original entries. This needs no --write."`
}

func (c *GuardCmd) editFiles(e *cli.Env) error {
	hasChoices := hasAnyValue(c.choices()) || len(c.Forget) > 0 || c.NoTrustHints
	switch {
	case c.All && len(c.Target) > 0:
		return clierr.Usage("--all finds the files itself, and takes none", "separate tools with commas, and put a pattern in quotes, as in --allow '*'")
	case c.TrustHints && c.NoTrustHints:
		return clierr.Usage("--trust-hints and --no-trust-hints cannot be used together", guardHelp)
	case c.Undo && hasChoices:
		return clierr.Usage("--undo removes the whole guard, and takes no choices", "to remove one choice, use --forget TOOL --write")
	}
	run := &guardRun{isAll: c.All, only: c.Only}
	files, err := c.readFiles(e, run)
	if err != nil {
		return err
	}
	o := entries.Options{Choices: c.choices(), Forget: c.Forget, DistrustHints: c.NoTrustHints, Only: c.Only, Getenv: e.Getenv}
	for _, file := range files {
		o.Scope = append(o.Scope, file.Entries...)
	}
	if err := o.Check(); err != nil && len(files) > 0 {
		run.printFailures(cli.NewPage(e.Err))
		return clierr.Usage(err.Error()+"; nothing was changed", guardHelp)
	}
	if !c.Undo {
		if o.Layers, err = c.readLayers(e, files, run); err != nil {
			return err
		}
	}
	for _, file := range files {
		r := &guardReport{File: file.Path}
		if c.Undo {
			err = c.undoFile(file, r)
		} else {
			err = c.guardFile(e, file, o, r, run)
		}
		switch {
		case err == nil:
			run.Files = append(run.Files, r)
		case c.All:
			run.Failures = append(run.Failures, guardFailure{file.Path, err.Error()})
		default:
			return err
		}
	}
	if c.Undo {
		return run.reportUndo(e)
	}
	return run.reportGuard(e)
}

// readFiles returns the files that list a server. With --all, it records the unreadable ones in run.
func (c *GuardCmd) readFiles(e *cli.Env, run *guardRun) ([]*clientconfig.File, error) {
	if c.All {
		return readClientFiles(e, run)
	}
	file, err := clientconfig.Read(e.ResolvePath(c.Target[0]))
	if err == nil {
		return []*clientconfig.File{file}, nil
	}
	if _, lookErr := exec.LookPath(c.Target[0]); lookErr == nil && !slices.Contains([]string{".json", ".jsonc", ".toml"}, filepath.Ext(c.Target[0])) {
		return nil, clierr.Usage("--name is missing", guardForms)
	}
	if !errors.Is(err, os.ErrNotExist) && !errors.Is(err, clientconfig.ErrNoServers) {
		return nil, err
	}
	var paths []string
	others, _ := readClientFiles(e, run) // only for the hint
	for _, other := range others {
		paths = append(paths, other.Path)
	}
	for _, failure := range run.Failures {
		paths = append(paths, failure.File)
	}
	if len(paths) == 0 {
		return nil, clierr.Hint(err, "add a server to your MCP client, and use --all in the project's folder to find its file")
	}
	return nil, clierr.Hint(err, "use --all instead of the file, or name one of these: %s", strings.Join(paths, ", "))
}

func readClientFiles(e *cli.Env, run *guardRun) (files []*clientconfig.File, err error) {
	dir, err := filepath.Abs(e.ResolvePath("."))
	if err != nil {
		return nil, err
	}
	for _, path := range clientconfig.Find(dir, e.Getenv) {
		if file, err := clientconfig.ReadFound(path); err == nil {
			files = append(files, file)
		} else if !errors.Is(err, clientconfig.ErrNoServers) {
			run.Failures = append(run.Failures, guardFailure{path, err.Error()})
		}
	}
	return files, nil
}

// readLayers reads the files that clients load together with the given ones. With --all, it records
// their unguarded servers in run.
func (c *GuardCmd) readLayers(e *cli.Env, files []*clientconfig.File, run *guardRun) (clientconfig.Layers, error) {
	dir, err := filepath.Abs(e.ResolvePath("."))
	if err != nil {
		return clientconfig.Layers{}, err
	}
	if !c.All {
		return clientconfig.ReadLayers(files, []string{dir, filepath.Dir(files[0].Path)}, e.Getenv), nil
	}
	layers := clientconfig.ReadLayers(files, []string{dir}, e.Getenv)
	for _, file := range layers.ListUnedited(dir) {
		if names := entries.ListUnguarded(file); len(names) > 0 {
			run.Others = append(run.Others, otherFile{file.Path, names})
		}
	}
	return layers, nil
}

func (c *GuardCmd) undoFile(file *clientconfig.File, r *guardReport) error {
	text, servers := entries.Undo(file, c.Only)
	r.Servers = servers
	if !r.hasChanged() {
		return nil
	}
	r.Written = true
	return file.Write(text)
}

func (c *GuardCmd) guardFile(e *cli.Env, file *clientconfig.File, o entries.Options, r *guardReport, run *guardRun) error {
	o, err := c.chooseEntryOptions(e, file, o, r)
	if err != nil {
		return err
	}
	var text []byte
	text, r.Servers = entries.Guard(file, o)
	if !c.Write && !c.All {
		r.Configuration = string(text)
	}
	if !c.Write || !r.hasGuarded() || e.Ctx.Err() != nil {
		return e.Ctx.Err()
	}
	if !slices.Contains(run.ledgers(), r.Data) {
		if r.Invitation, err = setUpGuardLedger(e, r.Data); err != nil {
			return fmt.Errorf("%s was not changed: %w", file.Path, err)
		}
	}
	// A running client may have rewritten the file during a prompt, or while the node started.
	current, err := clientconfig.Read(file.Path)
	if err != nil {
		return err
	}
	if !bytes.Equal(current.Text, file.Text) {
		text, r.Servers = entries.Guard(current, o)
	}
	r.Written = true
	return current.Write(text)
}

// remember returns the stored result for a key, and computes it only the first time.
func remember[T any](results map[string]T, key string, compute func() T) T {
	if _, ok := results[key]; !ok {
		results[key] = compute()
	}
	return results[key]
}

func (c *GuardCmd) chooseEntryOptions(e *cli.Env, file *clientconfig.File, o entries.Options, r *guardReport) (_ entries.Options, err error) {
	connections, answers := map[string]error{}, map[string]bool{}
	o.Connect = func(server remote.Options) error {
		dir, err := e.StateDir(cmp.Or(server.Data, r.Data))
		if err != nil {
			return err
		}
		key := fmt.Sprintln(dir, server.Name, server.URL, server.Header, server.Client)
		return remember(connections, key, func() error { return remote.Check(e.Ctx, withSignIn(e, server, dir)) })
	}
	o.Agree = func(server, host string) bool {
		if !(cli.YesFlag{}).Asks(e) || e.Ctx.Err() != nil {
			return false
		}
		if c.All {
			server += " in " + file.Path
		}
		question := fmt.Sprintf("%s is a remote server. Connect to %s with the entry's credentials, and guard it?", server, host)
		return remember(answers, question, func() bool {
			answer, _ := e.Prompt(question)
			return cli.CheckAnswer(answer, "") == nil
		})
	}
	if file.IsOnWindowsDrive(e.Getenv) {
		r.Warnings = append(r.Warnings, "only a client inside WSL can start these entries; if a client on Windows reads this file, use --undo")
	}
	for _, path := range o.Layers.ListUnreadable(file) {
		r.Warnings = append(r.Warnings, "the client merges these entries with "+path+", which cannot be read; repair it, and run this command again")
	}
	if c.Hold != nil {
		o.Hold = c.Hold.String()
	}
	if o.Program, err = findOwnProgram(); err != nil {
		return o, err
	}
	if file.IsShared(e.Getenv) {
		onPath, _ := exec.LookPath("effectd")
		o.IsPortable = onPath == o.Program
		if !o.IsPortable {
			r.Warnings = append(r.Warnings, "this program is not the effectd on your PATH, so new entries contain its path, which other users may not have")
		}
	}
	if strings.Contains(o.Program, "/go-build") {
		r.Warnings = append(r.Warnings, "new entries run a temporary program that go run has built; use --undo, and install effectd first")
	}
	err = c.chooseLedger(e, file, &o, r)
	return o, err
}

// findOwnProgram returns this program's absolute path, because desktop clients have a short PATH. It
// prefers the name on PATH, which a package manager keeps across upgrades.
func findOwnProgram() (string, error) {
	program, err := os.Executable()
	if err != nil {
		return "", err
	}
	onPath, pathErr := exec.LookPath("effectd")
	own, ownErr := os.Stat(program)
	other, otherErr := os.Stat(onPath)
	if cmp.Or(pathErr, ownErr, otherErr) == nil && os.SameFile(own, other) {
		program = onPath
	}
	return program, nil
}

// chooseLedger selects the data directory, and how the entries name it. Many clients do not pass the
// variables that select a directory on to their servers.
func (c *GuardCmd) chooseLedger(e *cli.Env, file *clientconfig.File, o *entries.Options, r *guardReport) (err error) {
	named, isFlag := c.Data, c.Data != "" && slices.ContainsFunc(e.ConnectionFlags, func(f *kong.Flag) bool { return f.Name == "data" })
	if !isFlag {
		if named, err = entries.DataDir(file, e.Getenv); err != nil {
			return err
		}
	}
	if r.Data, err = e.StateDir(cmp.Or(named, c.Data)); err != nil {
		return err
	}
	word, isShared := r.Data, file.IsShared(e.Getenv)
	if rest, err := filepath.Rel(e.Getenv("HOME"), r.Data); isShared && err == nil && filepath.IsLocal(rest) {
		word = "~/" + rest
	}
	switch {
	case isFlag:
		o.Data = word
	case r.Data == filepath.Join(e.Getenv("HOME"), ".local", "state", "effectd"):
	case isShared && named == "" && c.Data == "" && workstation.Env(e.Getenv).OtherLedger(r.Data) == "": // every guard finds it
	default: // a guard without these variables would use another ledger, which lacks the steps
		o.NewData = word
	}
	if isShared && (isFlag || named == "") && filepath.IsAbs(o.Data+o.NewData) {
		r.Warnings = append(r.Warnings, "the entries contain the path in --data, which other users may not have")
	}
	return nil
}
