package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/workers"
	"github.com/effectd/effectd/projector"
)

// unreadable is the finding about an entry that the log itself cannot vouch for.
const unreadable audit.Code = "ledger_untrusted"

// verifyCmd recomputes the whole log: of a running node or a server, of a data
// directory that nobody holds, its last node killed or not, of a backup or an export.
type verifyCmd struct {
	source
	vouched
	Anchor   string `placeholder:"DIR" type:"path" help:"Directory of the anchor (default: in the data directory)."`
	Verified string `placeholder:"DIR" type:"path" help:"Keep here what was verified, and check only what is new the next time."`
	FromHead string `placeholder:"FILE|latest" help:"Hold the log against this signed head, as --head does, and check only what is new since you last verified this ledger. What was verified is kept in --verified (default: in your cache directory)."`
}

// Run implements the command.
func (c *verifyCmd) Run(e *env) error {
	if file := c.passport(); file != "" {
		if c.FromHead != "" || c.Verified != "" {
			return &usage{"--from-head and --verified are for a log, and this is a receipt or passport", "check it with --key alone"}
		}
		return c.checkPassport(e, &c.target, file)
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
			return audit.New().Report(), &usage{"--from-head and --head each name a head", "use only one of them"}
		}
		c.Head, headFlag = c.FromHead, "--from-head"
	}
	head, err := c.head(e, &c.target, headFlag, c.Anchor)
	if err != nil {
		return audit.New().Report(), err
	}
	entries, err := c.open(e)
	if err != nil {
		return audit.New().Report(), err
	}
	defer entries.close()
	entries.signed = head
	if c.FromHead != "" && c.Verified == "" {
		c.Verified = verifiedInCache(e, head.LedgerID)
	}
	if c.Verified != "" {
		if entries.verified, err = openVerified(c.Verified); err != nil {
			return audit.New().Report(), err
		}
		defer entries.verified.close()
	}
	bars := newProgress(e.err)
	defer bars.end()
	if entries.log != nil && c.NATS == "" {
		entries.anchored = &embedded.Options{Data: c.Data, Anchor: c.Anchor}
	}
	return entries.audit(e.ctx, func(done, total uint64) { bars.step("verify", done, total) })
}

// audit checks every entry. What cannot be read is a *eventlog.Distrust, with the
// report of what is before it. In a file, whatever can be read is judged.
func (s *entries) audit(ctx context.Context, step func(done, total uint64)) (r audit.Report, err error) {
	hurry()
	a, scratch := s.begin()
	a.Expect(s.signed)
	if s.file != nil {
		r, err = s.auditTaken(ctx, a, step)
	} else {
		err = s.auditLog(ctx, a, step)
		r = a.Report()
	}
	if s.verified != nil {
		return r, errors.Join(err, s.verified.end(a, scratch, err == nil && r.First == nil && r.Begins == 0))
	}
	return r, errors.Join(err, scratch.Close())
}

// auditLog reads a log from the last entry that was verified, or from its end if it has become shorter.
func (s *entries) auditLog(ctx context.Context, a *audit.Audit, step func(done, total uint64)) error {
	last, err := s.log.Last(ctx)
	if err != nil {
		return err
	}
	err = readAs(ctx, s.log, max(min(a.Seq(), last), 1), step, audit.Digest, func(e audit.Digested) error {
		a.Next(e)
		return s.unread(a)
	})
	if err != nil || s.anchored == nil {
		return err
	}
	return embedded.CheckAnchor(ctx, *s.anchored, s.log)
}

// begin is the audit for what begins with entry 1, or goes on behind what was verified.
func (s *entries) begin() (*audit.Audit, *projector.Scratch) {
	if s.verified != nil {
		return s.verified.begin()
	}
	a, scratch := audit.New(), home.ScratchStore()
	a.Keep(scratch, aggregate.Resident)
	return a, scratch
}

// unread is why the store of an audit has failed, and what to do about that.
func (s *entries) unread(a *audit.Audit) error {
	if err := a.Unread(); err != nil && s.verified != nil {
		return hint(err, "make room on the disk of %s, or delete that directory to have the log checked from its beginning", s.verified.dir)
	}
	return roomFor(a.Unread())
}

// roomFor says how to make room for what is kept outside of memory, if that failed.
func roomFor(err error) error {
	if err != nil {
		return hint(err, "have TMPDIR name a directory with more room: at most as much as the log takes")
	}
	return nil
}

func (s *entries) auditTaken(ctx context.Context, a *audit.Audit, step func(done, total uint64)) (audit.Report, error) {
	next := uint64(1)
	for t := range s.opened(ctx) {
		body, err := t.body, t.err
		if next == 1 && t.entry.Seq > 1 && a.Seq() == 0 {
			a.Part()
		}
		if err := s.unread(a); err != nil {
			return a.Report(), err
		}
		if errors.Is(err, io.EOF) {
			r := a.Report()
			if r.Entries == 0 {
				return r, &eventlog.Distrust{Reason: "there is no entry in it"}
			}
			return r, nil
		}
		if err != nil {
			return a.Report(), err
		}
		switch {
		case errors.Is(t.fault, events.ErrNewer): // what comes after it builds on it
			return a.Report(), eventlog.Unread(next, t.fault)
		case t.fault != nil:
			a.Body(body)
		default:
			a.Next(t.entry)
			next = t.entry.Seq
		}
		next++
		step(t.done, t.total)
	}
	return audit.Report{}, ctx.Err()
}

// taken is what stands next in a file: stored bytes, and the entry that they are.
type taken struct {
	body        []byte
	entry       audit.Digested
	err, fault  error // why there are none; why they are no entry
	done, total uint64
}

// takenTogether is how many bytes of a file one processor decodes at a time.
const takenTogether = 512 << 10

// opened reads a file, and decodes what follows on every processor while somebody judges what was
// read. It ends with what has an error, or with ctx.
func (s *entries) opened(ctx context.Context) iter.Seq[taken] {
	return func(yield func(taken) bool) {
		for part := range workers.InOrder(s.parts, mapped(taken.decoded)) {
			for _, t := range part {
				if ctx.Err() != nil || !yield(t) {
					return
				}
			}
		}
	}
}

// parts gives the stored bytes of a file, up to what has an error.
func (s *entries) parts(yield func([]taken) bool) {
	var part []taken
	for size := 0; ; {
		var t taken
		t.body, t.err = s.file.Body()
		t.done, t.total = s.file.Progress()
		part = append(part, t)
		if size += len(t.body); size < takenTogether && len(part) < 1024 && t.err == nil {
			continue
		}
		if !yield(part) || t.err != nil {
			return
		}
		part, size = nil, 0
	}
}

func (t taken) decoded() taken {
	if t.err == nil {
		var e events.Stored
		e, t.fault = events.Open(t.body)
		t.entry = audit.Digest(e)
	}
	return t
}

// violations counts what every rule found.
func violations(r audit.Report) (n int64) {
	for _, rule := range r.Rules {
		n += rule.Violations
	}
	return n
}

// applied counts the rules that had something to check.
func applied(r audit.Report) (n int) {
	for _, rule := range r.Rules {
		if rule.Checked > 0 {
			n++
		}
	}
	return n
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
		p.line(fmt.Sprintf("Every rule holds before entry %d, which was %s: %s.", r.First.Position.Seq, r.First.Message, startNewer))
		return
	}
	if r.First != nil {
		p.line("First violation: " + findingWords(r.First))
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
			text += ", first " + findingWords(r.First)
		}
		return text
	case r.Checked == 0:
		return "nothing to check"
	}
	return "holds"
}

func findingWords(f *audit.Finding) string {
	return fmt.Sprintf("%s at %s: %s", f.Code, f.Position, f.Message)
}
