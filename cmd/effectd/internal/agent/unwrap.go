package agent

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/wrap"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// UnwrapCmd restores the entries that `effectd wrap` of an earlier version has replaced.
type UnwrapCmd struct {
	Data string `group:"where" env:"EFFECTD_DATA" placeholder:"DIR" help:"Data directory (default: the one that the wrapped entries use, or effectd in $$XDG_STATE_HOME or ~/.local/state)."`
	File string `arg:"" type:"path" help:"The MCP client's configuration."`
}

// An unwrapReport is the command's JSON output.
type unwrapReport struct {
	File string `json:"file"`
	Data string `json:"data,omitzero"` // empty if the ledger has never wrapped a server
	wrap.Unwrapped
	wrap.Leftovers
	StillWrapped []string `json:"still_wrapped,omitempty"` // other files
}

// Run implements the command. It needs no node, and does not change the log. For a file that it has
// already restored, it only repeats its report.
func (c *UnwrapCmd) Run(e *cli.Env) error {
	file, err := clientconfig.Read(c.File)
	if err != nil {
		return clierr.Hint(err, "if the file is lost or damaged, copy its original from secrets/wrap-USER.original in the data directory")
	}
	dir, err := e.StateDir(cmp.Or(c.Data, wrap.DataDir(file)))
	if err != nil {
		return err
	}
	r := &unwrapReport{File: file.Path}
	if h, err := home.Open(dir, ""); err == nil {
		if err := r.unwrap(e, h, file); err != nil {
			return err
		}
	} else if wrap.DataDir(file) != "" {
		return clierr.Hint(err, findOriginalsAdvice)
	} else {
		r.Warnings = []string{fmt.Sprintf("no unknown calls are listed, because %v; if the file was wrapped before, pass --data with its ledger", err)}
	}
	if len(r.Restored) > 0 || len(r.Foreign) == 0 {
		e.Show(r, r.print)
	}
	if len(r.Foreign) > 0 {
		return clierr.Hint(fmt.Errorf("the ledger in %s does not have the original of %s", dir, cli.Sanitize(strings.Join(r.Foreign, ", "))), findOriginalsAdvice)
	}
	return nil
}

const findOriginalsAdvice = "pass --data with the directory of the ledger that wrapped the entry; if that ledger was deleted, write the server's settings again"

func (r *unwrapReport) unwrap(e *cli.Env, h *home.Home, file *clientconfig.File) error {
	records, err := wrap.ReadRecords(h)
	if err != nil {
		return err
	}
	// A moved or copied file can no longer be traced to its records once it has been restored.
	own := records.Of(file)
	if own.IsEmpty() {
		own = records
	}
	if r.Unwrapped, err = own.Unwrap(h, file); err != nil || own.IsEmpty() {
		return err
	}
	cli.RaiseMemoryLimitForReplay()
	r.Data, r.StillWrapped = h.Dir(), records.FilesInUse()
	if r.Leftovers, err = own.ReadLeftovers(e.Ctx, h, events.InstantOf(e.Now())); err != nil {
		r.Warnings = append(r.Warnings, fmt.Sprintf("cannot list the unknown calls and the rules that stop applying: %v; find the cause with "+
			"effectd doctor --data %s, and then run: effectd unwrap %s", err, hint.Quote(r.Data), formatFileAndData(r.File, r.Data)))
	}
	return nil
}

func (r *unwrapReport) print(p *cli.Page) {
	if len(r.Restored) > 0 {
		p.Line("Restored " + strings.Join(r.Restored, ", ") + " in " + r.File + ".")
	} else {
		p.Line(r.File + " has no wrapped server, so nothing was changed.")
	}
	if len(r.Merged) > 0 {
		p.Line("Kept your edits of " + strings.Join(r.Merged, ", ") + ".")
	}
	for _, w := range r.Warnings {
		p.Line("warning: " + w)
	}
	if r.Data == "" {
		return
	}
	data := " --data " + hint.Quote(r.Data)
	if len(r.Unknown) > 0 {
		printList(p, "These calls are unknown, and may have been performed. Check each one before the agent repeats it:", describeCalls(r.Unknown))
		p.Line("While a node runs, effectd get EFFECT" + data + " shows how to settle one.")
	}
	printList(p, "These calls have not been sent. The guard command below starts this version's node, which cancels them. "+
		"An earlier version's node can still send them, so decide them with that version first, or run effectd stop"+data+":", describeCalls(r.Waiting))
	printList(p, "These calls were waiting, and will never be sent:", describeCalls(r.Canceled))
	printList(p, "These rules stop applying to the servers' tools, even under guard:", r.Rules)
	printList(p, "These files are still wrapped:", r.StillWrapped)
	p.Line("")
	p.Line("The ledger keeps its log, and copies of the servers' secrets. Results are no longer scrubbed of those secrets.")
	p.Line("While the file is not guarded, writes need no approval, and are not logged. To guard it, run: " + formatGuardCommand(r.File, r.Data))
	p.Line("Then restart your MCP client, and start a new chat. In an earlier chat, a repeated step would be performed again.")
}

func printList(p *cli.Page, heading string, items []string) {
	if len(items) > 0 {
		p.Line("")
		p.Line(heading)
	}
	for _, item := range items {
		p.Line("  " + item)
	}
}

func describeCalls(calls []wrap.Call) (lines []string) {
	for _, c := range calls {
		lines = append(lines, fmt.Sprintf("%s  %s (operation %s), step %s", c.EffectID, c.Tool, c.Operation, c.Step))
	}
	return lines
}
