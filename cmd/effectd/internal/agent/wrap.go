package agent

import (
	"bufio"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/wrap"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// stateDirFlag holds the --data flag of the commands whose ledger is in the user's state directory.
// The flag is not of type "path", because kong would turn its empty default into the current directory.
type stateDirFlag struct {
	Data string `group:"where" env:"EFFECTD_DATA" placeholder:"DIR" help:"Data directory (default: the one that the wrapped entries use, or effectd in $$XDG_STATE_HOME or ~/.local/state)."`
}

// dir returns the absolute path of the data directory. The file may be nil.
func (f *stateDirFlag) dir(e *cli.Env, file *clientconfig.File) (string, error) {
	dir := f.Data
	if dir == "" && file != nil {
		dir = wrap.DataDir(file)
	}
	return e.StateDir(dir)
}

// WrapCmd puts a ledger between an MCP client and its servers.
type WrapCmd struct {
	stateDirFlag
	File          string        `arg:"" type:"path" help:"The MCP client's configuration, such as .mcp.json, .cursor/mcp.json or .vscode/mcp.json."`
	Only          []string      `placeholder:"SERVER" help:"Wrap only these servers."`
	ReadOnly      []string      `placeholder:"TOOL" help:"Tools that change nothing, and so need no approval, as TOOL or SERVER/TOOL. Replaces the reads of an earlier run."`
	TrustHints    bool          `help:"Treat every tool that its server describes as read-only as a read."`
	ErrorsFail    []string      `placeholder:"TOOL" help:"Tools whose errors prove that the call failed, as TOOL or SERVER/TOOL."`
	Plain         []string      `placeholder:"NAME" help:"Environment variables and headers that are not credentials, and may enter the log. SERVER/args and SERVER/url state the same about a server's arguments or URL."`
	SameAs        []string      `placeholder:"SERVER=EARLIER" help:"State that a changed server acts on the same account as an earlier one, so that it keeps the earlier steps. The command names EARLIER when it needs this decision."`
	NewOperations []string      `placeholder:"SERVER" help:"Import these changed servers with new operations, to which your edits and policies for an earlier server do not apply. Without --same-as, the earlier steps can run again."`
	Write         bool          `help:"Replace the file, instead of printing the new configuration, and import changed tools even if that cancels waiting calls."`
	Timeout       time.Duration `default:"1m" help:"Timeout for listing one server's tools (default: ${default})."`
}

// A wrapReport is the command's JSON output.
type wrapReport struct {
	File          string         `json:"file"`
	Written       bool           `json:"written"`
	Servers       []wrap.Report  `json:"servers"`
	Unprotected   []string       `json:"unprotected,omitempty"`  // the servers that bypass effectd
	Configuration string         `json:"configuration,omitzero"` // the new text, unless it was written
	Data          string         `json:"data,omitzero"`
	User          events.Actor   `json:"user,omitzero"`
	Task          events.TaskID  `json:"task,omitzero"`
	Original      string         `json:"original,omitzero"` // the copy of the original file
	Invitation    string         `json:"invitation,omitzero"`
	Canceled      []canceledCall `json:"canceled,omitempty"`
	Warnings      []string       `json:"warnings,omitempty"`
}

const shellWarning = "an agent that has a shell under your account can bypass effectd: it can read the ledger's keys and secrets, " +
	"or start the servers itself"

const designWarning = "wrapped servers run in the node, so all chats share one process, such as one browser; a server does not get your client's " +
	"environment (such as AWS_PROFILE or KUBECONFIG), roots or working directory; and each write costs an approval and a chat turn; " +
	"effectd guard has none of these limits"

// Run implements the command. The exit code is 1 if no server was imported, or if a server that is
// listed in --only was left as it was.
func (c *WrapCmd) Run(e *cli.Env) error {
	file, err := clientconfig.Read(c.File)
	if err != nil {
		return err
	}
	dir, err := c.dir(e, file)
	if err != nil {
		return err
	}
	l := &agentLedger{e: e, dir: dir}
	existing, err := l.open()
	if err != nil {
		return err
	}
	plan, err := c.plan(e, file, l.home, existing)
	if err != nil {
		return err
	}
	if !c.Write {
		if err := plan.SpareWaitingCalls(l.home); err != nil {
			return err
		}
	}
	report := wrapReport{File: file.Path}
	if !plan.IsEmpty() {
		if err := c.install(l, plan, &report); err != nil {
			for _, x := range report.Canceled {
				e.Note("%s", x.describe())
			}
			return err
		}
		retired, err := l.findCanceled(existing.Calls.Open)
		report.Canceled = append(report.Canceled, retired...)
		if err != nil {
			report.Warnings = append(report.Warnings, "cannot tell whether waiting calls were canceled: "+err.Error())
		}
	}
	report.Servers, report.Unprotected = plan.Reports(dir, e.Getenv("HOME")), plan.Unprotected()
	printWrapReport(e, &report)
	if plan.IsEmpty() || len(c.Only) > 0 && slices.ContainsFunc(report.Servers, func(s wrap.Report) bool { return s.Reason != "" }) {
		return cli.ExitRefused
	}
	return nil
}

func (c *WrapCmd) plan(e *cli.Env, file *clientconfig.File, h *home.Home, existing wrap.Ledger) (*wrap.Plan, error) {
	plan, err := wrap.NewPlan(file, existing, wrap.Selection{Only: c.Only, NewOperations: c.NewOperations, SameAs: c.SameAs}, e.Getenv)
	if err != nil {
		return nil, clierr.Usage(err.Error(), "use the names that the file gives its servers; without --same-as, the command names the earlier ones")
	}
	plan.Inspect(e.Ctx, e.Getenv, givenList(e, "plain", c.Plain), c.Timeout)
	if err := plan.CheckCarryOver(h); err != nil {
		return nil, err
	}
	choices := wrap.Choices{ReadOnly: givenList(e, "read-only", c.ReadOnly), ErrorsFail: givenList(e, "errors-fail", c.ErrorsFail), TrustHints: c.TrustHints}
	if cli.IsTerminal(e.In) && !e.JSON {
		answers := bufio.NewReader(e.In)
		choices.Ask = func(server string, tools []string) bool { return askAboutHints(e, answers, server, tools) }
	}
	if err := plan.Choose(choices); err != nil {
		return nil, clierr.Usage(err.Error()+"; nothing was changed", "name a tool as its server does, or as SERVER/TOOL")
	}
	return plan, e.Ctx.Err()
}

// givenList returns the value of a list flag. It is nil only if the flag was not given.
func givenList(e *cli.Env, name string, list []string) []string {
	if slices.ContainsFunc(e.Command.Flags, func(f *kong.Flag) bool { return f.Name == name && f.Set }) {
		return append([]string{}, list...)
	}
	return nil
}

func askAboutHints(e *cli.Env, answers *bufio.Reader, server string, tools []string) bool {
	if e.Ctx.Err() != nil {
		return false
	}
	_, _ = fmt.Fprintf(e.Err, "The server %s describes these tools as read-only, which effectd cannot check:\n  %s\nAllow them without approval? [y/N] ",
		cli.Sanitize(server), cli.Sanitize(strings.Join(tools, ", ")))
	line := make(chan string, 1)
	go func() {
		answer, _ := answers.ReadString('\n') // the end of the input means no
		line <- strings.ToLower(strings.TrimSpace(answer))
	}()
	select {
	case answer := <-line:
		return answer == "y" || answer == "yes"
	case <-e.Ctx.Done():
		return false
	}
}

func (c *WrapCmd) install(l *agentLedger, plan *wrap.Plan, report *wrapReport) error {
	program, err := findOwnProgram()
	if err != nil {
		return err
	}
	if err := l.create(); err != nil {
		return err
	}
	if report.Canceled, err = l.cancelAbandoned(plan.AbandonedCalls()); err != nil {
		return err
	}
	// The user gets its token only after the policies that restrict it are in force.
	if report.Warnings, err = plan.Install(l.home, l.applyFiles); err != nil {
		return err
	}
	task, runs := plan.Record.Task, plan.Record.RunPrefix
	if err := l.equipAgent(plan.Record); err != nil {
		return err
	}
	if task != "" && runs != plan.Record.RunPrefix {
		report.Warnings = append(report.Warnings, "the user "+string(plan.Record.User)+" was added again, so each of its earlier steps counts as a new call")
	} else if task != "" && task != plan.Record.Task {
		report.Warnings = append(report.Warnings, "the agent can no longer use the task "+string(task)+", so a repeat of a step from that task is refused, with the earlier call's outcome")
	}
	if report.Invitation, err = l.inviteApprover(); err != nil {
		return err
	}
	report.Data, report.User, report.Task = l.dir, events.ActorOf(home.DefaultTenant, plan.Record.User), plan.Record.Task
	report.Original, report.Written = plan.OriginalFile(l.home), c.Write
	if strings.Contains(program, "/go-build") {
		report.Warnings = append(report.Warnings, "the entries run a temporary program that go run has built; install effectd, and run this command again")
	}
	report.Warnings = append(report.Warnings, designWarning, shellWarning)
	if !c.Write {
		report.Configuration = string(plan.Configuration(l.home, program))
		return nil
	}
	warnings, err := plan.Write(l.home, program)
	report.Warnings = append(report.Warnings, warnings...)
	return err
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

// printWrapReport prints the report. Without --write, standard output has only the configuration.
func printWrapReport(e *cli.Env, r *wrapReport) {
	if e.JSON {
		e.PrintJSON(r)
		return
	}
	p := cli.NewPage(e.Out)
	if !r.Written {
		_, _ = e.Out.Write([]byte(r.Configuration)) // recorded by the ErrorRecordingWriter
		p = cli.NewPage(e.Err)
	}
	if r.Data != "" {
		p.Row("SERVER", "READS", "WRITES", "CHANGED", "SECRETS")
	}
	for _, s := range r.Servers {
		if s.Reason == "" {
			p.Row(s.Name, words.Number(int64(len(s.Reads))), words.Number(int64(len(s.Writes))), words.Number(int64(s.Changed)), strings.Join(s.Secrets, ", "))
		}
	}
	p.Line("")
	for _, s := range r.Servers {
		printServerNotes(p, s)
	}
	if r.Data == "" {
		p.Line("No server was imported, so nothing was changed.")
		return
	}
	for _, x := range r.Canceled {
		p.Line(x.describe())
	}
	for _, w := range r.Warnings {
		p.Line("warning: " + w)
	}
	p.Line("")
	p.Field("ledger", r.Data)
	p.Field("user", string(r.User))
	p.Field("task", string(r.Task))
	p.Field("original", r.Original)
	p.Line("")
	if r.Written {
		p.Line("Updated " + r.File + ". Restart your MCP client. To undo this, run: effectd unwrap " + hint.Quote(r.File))
	} else {
		p.Line("The ledger now has these servers' tools, secrets and policies, but " + r.File + " was not changed.")
		p.Line("To replace the file, run this command again with --write.")
	}
	if r.Invitation != "" {
		p.Line("The writes of the wrapped servers need your approval. To register a passkey for that, open this link within an hour:")
		p.Line("  " + r.Invitation)
	}
	p.Line("To see the waiting writes in a terminal, run: effectd pending --data " + hint.Quote(r.Data))
	p.Line("A node is running in the background. To stop it, run: effectd stop --data " + hint.Quote(r.Data))
	if len(r.Unprotected) > 0 {
		p.Line("")
		p.Line("Not protected: " + strings.Join(r.Unprotected, ", ") + ". If your client uses these servers, their writes run without approval, and are not logged.")
	}
}

func printServerNotes(p *cli.Page, s wrap.Report) {
	switch {
	case s.Reason != "" && s.Wrapped:
		p.Line(s.Name + " is still wrapped, but was not imported again: " + s.Reason)
	case s.Reason != "":
		p.Line(s.Name + " was left as it was: " + s.Reason)
	case len(s.Suggested) > 0:
		p.Line(s.Name + " describes these tools as read-only, but they need approval until you pass --trust-hints or list them in --read-only: " +
			strings.Join(s.Suggested, ","))
	}
	for _, w := range s.Warnings {
		p.Line("warning: " + s.Name + ": " + w)
	}
}
