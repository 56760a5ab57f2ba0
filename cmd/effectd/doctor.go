package main

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/events/wire"
)

// doctorCmd looks at everything a node needs, and says what to do.
type doctorCmd struct {
	data
	Config string `placeholder:"DIR" type:"path" help:"Directory of operations, policy, secrets and settings (default: the data directory)."`
	Anchor string `placeholder:"DIR" type:"path" help:"Directory of the anchor (default: in the data directory)."`
	Bisect bool   `help:"Find instead the first entry after which the projection differs from a fresh replay of the log, or from that of another data directory."`
	Other  string `arg:"" optional:"" type:"existingdir" placeholder:"DIR" help:"With --bisect: the other data directory."`
}

// Validate wants the flag that an argument belongs to; kong calls it.
func (c *doctorCmd) Validate() error {
	if c.Other != "" && !c.Bisect {
		return &usage{"another data directory goes with --bisect; the one to check is --data DIR", ""}
	}
	return nil
}

// diagnosis is what one check found.
type diagnosis struct {
	Check   string `json:"check"`
	Verdict string `json:"verdict"` // ok, warning or fault
	Says    string `json:"says"`
	Do      string `json:"do,omitzero"`
	code    exit
}

func fine(check, says string) diagnosis { return diagnosis{Check: check, Verdict: "ok", Says: says} }

func warning(check, says, do string) diagnosis {
	return diagnosis{Check: check, Verdict: "warning", Says: says, Do: do}
}

func fault(check, says, do string) diagnosis {
	return diagnosis{Check: check, Verdict: "fault", Says: says, Do: do, code: exitRefused}
}

// Run implements the command. The exit code is that of the worst finding.
func (c *doctorCmd) Run(e *env) error {
	worst := exitDone
	found := newPage(e.out)
	for _, d := range c.examine(e) {
		worst = max(worst, d.code)
		if d.Do = e.typed(d.Do); d.Verdict != "ok" {
			d.Says = e.typed(d.Says)
		}
		if e.json {
			e.object(d)
			continue
		}
		found.row(d.Verdict, d.Check, strings.ReplaceAll(d.Says, "\n", "; "))
		if d.Do != "" {
			found.row("", "", "→ "+d.Do)
		}
	}
	found.flush()
	if worst != exitDone {
		return worst
	}
	return nil
}

// examine runs every check that makes sense, in order.
func (c *doctorCmd) examine(e *env) []diagnosis {
	if c.Bisect {
		return []diagnosis{c.bisect(e)}
	}
	h, d := c.directory()
	if h == nil {
		return []diagnosis{d}
	}
	all := []diagnosis{d}
	cfg, d := configuration(h)
	if !h.HoldsFiles() {
		return append(append(all, d, c.store(h)), c.joined(e, h, cfg)...)
	}
	all = append(all, d, keys(h), users(h), c.store(h), disk(h, cfg))
	all = append(all, encryption(h, cfg.TLS, e.now())...)
	contracts, found := c.operations(e, h)
	all = append(append(all, found...), owner(h))
	all = append(all, readersOf(h, contracts)...)
	all = append(all, secretsOf(e, h, contracts)...)
	all = append(all, programsOf(contracts)...)
	running := c.node(e, h, contracts)
	if slices.ContainsFunc(running, func(d diagnosis) bool { return d.Check == "node" && d.Verdict == "ok" }) { // it says so itself
		all = slices.DeleteFunc(all, func(d diagnosis) bool { return d.Check == "disk" && d.Verdict != "ok" })
	}
	return append(all, running...)
}

// trust judges what a running node says of itself.
func trust(s *wire.Status) diagnosis {
	switch {
	case s.Newer:
		d := fault("ledger", "read only: "+s.Reason, "nothing is lost, and nothing is written or sent: "+startNewer)
		d.code = exitUnreachable
		return d
	case !s.Trusted:
		next := "nothing is written or sent: effectd verify says where; repair the store from a replica, backup or export"
		if strings.Contains(s.Reason, "confirm-place") {
			next = "if no other copy of this ledger goes on: effectd ledger confirm-place"
		}
		d := fault("ledger", "NOT TRUSTED: "+s.Reason, next)
		d.code = exitUnreachable
		return d
	case !s.ClockTrusted:
		d := fault("ledger", "the clock stepped: nothing is written", "check the machine's clock, then: effectd ledger confirm-clock")
		d.code = exitUnreachable
		return d
	case !s.Dispatching && len(s.Troubles) > 0:
		return warning("ledger", "trusted, but it dispatches nothing", "see below")
	case !s.Dispatching:
		return warning("ledger", "trusted, but it dispatches nothing", "see the node's log")
	}
	return fine("ledger", "trusted, dispatching, at position "+s.Position.String())
}

// signs judges the signed heads of a running node.
func signs(s *wire.Status) diagnosis {
	if s.Heads.Signing || s.Heads.Key != "" && (s.Standby || !s.Trusted) {
		return fine("heads", headsWords(&s.Heads))
	}
	return warning("heads", headsWords(&s.Heads), "until then nothing new is proven to auditors; the ledger goes on")
}

// queued judges the queue of requests of a running node.
func queued(i *wire.Intake, trusted bool) diagnosis {
	switch {
	case i.Serving:
		return fine("intake", intakeWords(i))
	case !trusted:
		return warning("intake", intakeWords(i), "what waits there waits until the ledger is trusted again")
	}
	return warning("intake", intakeWords(i), "effects can be asked for by request and reply; a queue needs a ledger made by this program's init")
}

// followed judges the feed of a running node.
func followed(f *wire.Feed) diagnosis {
	if f.Reason != "" {
		return warning("feed", feedWords(f), "the log is complete without it; it goes on by itself once that is mended")
	}
	return fine("feed", feedWords(f))
}
