package main

import (
	"errors"
	"fmt"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/verify"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// unreadable is the finding about an entry that the log itself cannot vouch for.
const unreadable audit.Code = "ledger_untrusted"

// verifyCmd recomputes the whole log: of a running node or a server, of a data
// directory that nobody holds, its last node killed or not, of a backup or an export.
type verifyCmd struct {
	source
	signedFlags
	Anchor   string `placeholder:"DIR" type:"path" help:"Directory of the anchor (default: in the data directory)."`
	Verified string `placeholder:"DIR" type:"path" help:"Keep here what was verified, and check only what is new the next time."`
	FromHead string `placeholder:"FILE|latest" help:"Hold the log against this signed head, as --head does, and check only what is new since you last verified this ledger. What was verified is kept in --verified (default: in your cache directory)."`
}

// Run implements the command.
func (c *verifyCmd) Run(e *env) error {
	if file := c.passportFile(); file != "" {
		if c.FromHead != "" || c.Verified != "" {
			return clierr.Usage("--from-head and --verified are for a log, and this is a receipt or passport", "check it with --key alone")
		}
		return c.checkPassport(e, file)
	}
	report, err := c.audit(e)
	var distrust *eventlog.Distrust
	if err != nil && !errors.As(err, &distrust) {
		return err
	}
	if distrust != nil && report.First == nil {
		code := unreadable
		if distrust.Newer {
			code = audit.UnknownVersion
		}
		report.First = &audit.Finding{Code: code, Position: events.Position{Seq: distrust.Seq}, Message: distrust.Reason}
	}
	e.show(report, func(p *page) { reportPage(p, &report) })
	if report.First != nil && report.Before > 0 {
		_, _ = fmt.Fprintf(e.err, "The log was compared with the one verified before, in %s, and the counts include that. To check an older export or another ledger by itself, use --head FILE without --verified.\n", c.Verified)
	}
	switch {
	case distrust != nil:
		return exitUnreachable
	case report.First != nil:
		return exitRefused
	}
	return nil
}

// audit checks what the source has, and a data directory's log against its anchor.
func (c *verifyCmd) audit(e *env) (audit.Report, error) {
	hurry()
	headFlag := "--head"
	if c.FromHead != "" {
		if c.Head != "" {
			return audit.New().Report(), clierr.Usage("--from-head and --head each name a head", "use only one of them")
		}
		c.Head, headFlag = c.FromHead, "--from-head"
	}
	head, err := c.head(e, headFlag)
	if err != nil {
		return audit.New().Report(), err
	}
	entries, err := c.open(e)
	if err != nil {
		return audit.New().Report(), err
	}
	defer entries.Close()
	o := verify.Options{Head: head}
	if c.FromHead != "" && c.Verified == "" {
		c.Verified = verifiedInCache(e, head.LedgerID)
	}
	if c.Verified != "" {
		if o.Resume, err = verify.OpenResumeDir(c.Verified, thisProgram()); err != nil {
			return audit.New().Report(), err
		}
		defer o.Resume.Close()
	}
	bars := newProgress(e.err)
	defer bars.end()
	if entries.Log != nil && c.NATS == "" {
		o.Anchor = &embedded.Options{Data: c.Data, Anchor: c.Anchor}
	}
	o.Progress = func(done, total uint64) { bars.step("verify", done, total) }
	return verify.Log(e.ctx, entries, o)
}

// reportPage shows what was checked, and the first thing that is wrong.
func reportPage(p *page, r *audit.Report) {
	p.row("RULE", "CHECKED", "RESULT")
	for _, rule := range r.Rules {
		p.row(rule.Name, number(rule.Checked), ruleWords(rule))
	}
	p.line("")
	size := count(r.Entries, "entry", "entries") + ", " + count(r.Events, "event", "events")
	if r.Begins > 0 {
		p.line(fmt.Sprintf("%s: a part of a log, from entry %d. What builds on the entries before was not checked.", size, r.Begins))
	} else if r.Before > 0 {
		p.line(fmt.Sprintf("%s; what stands up to entry %d was verified before", size, r.Before))
	} else {
		p.line(size + ", digest of the state " + string(r.Digest))
	}
	if r.Open > 0 {
		p.line(count(r.Open, "intent has", "intents have") + " no result yet")
	}
	if r.Protected > 0 {
		p.line(count(r.Protected, "payload is protected and", "payloads are protected and") + " not in the log: what they lead to is taken as logged, kept or shredded")
	}
	if r.First != nil && eventlog.SaysNewer(r.First.Message) {
		p.line(fmt.Sprintf("Every rule holds before entry %d, which was %s: %s.", r.First.Position.Seq, r.First.Message, clierr.StartNewer))
		return
	}
	if r.First != nil {
		p.line("First violation: " + display.Finding(r.First))
		return
	}
	if r.Begins > 0 {
		p.line("Every rule that had something to check holds.")
		return
	}
	p.line("Every rule holds.")
}

func ruleWords(r audit.Rule) string {
	switch {
	case r.Violations > 0:
		text := count(r.Violations, "violation", "violations")
		if r.First != nil {
			text += ", first " + display.Finding(r.First)
		}
		return text
	case r.Checked == 0:
		return "nothing to check"
	}
	return "holds"
}
