package main

import (
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/doctor"
)

// doctorCmd prints the diagnoses of package doctor.
type doctorCmd struct {
	data
	Config   string `placeholder:"DIR" type:"path" help:"Directory of operations, policy, secrets and settings (default: the data directory)."`
	Anchor   string `placeholder:"DIR" type:"path" help:"Directory of the anchor (default: in the data directory)."`
	Bisect   bool   `help:"Find instead the first entry after which the projection differs from a fresh replay of the log, or from that of another data directory."`
	NATS     string `name:"nats" placeholder:"URL" help:"The external NATS servers to check (default: those of the running node)."`
	NKey     string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"File with the nkey seed of the ledger on those servers (default: keys/ledger.nk of the data directory)."`
	Replicas bool   `help:"Read the whole log from every server of the cluster, however large it is, and fail if one cannot be read."`
	Other    string `arg:"" optional:"" type:"existingdir" placeholder:"DIR" help:"With --bisect: the other data directory."`
}

// Validate wants the flag that an argument belongs to; kong calls it.
func (c *doctorCmd) Validate() error {
	if c.Other != "" && !c.Bisect {
		return clierr.Usage("another data directory goes with --bisect; the one to check is --data DIR", "")
	}
	return nil
}

// Run implements the command. The exit code is that of the worst finding.
func (c *doctorCmd) Run(e *env) error {
	worst := exitDone
	found := newPage(e.out)
	for _, d := range c.examine(e) {
		worst = max(worst, exitFor(d))
		if d.Do = e.typed(d.Do); d.Verdict != doctor.OK {
			d.Says = e.typed(d.Says)
		}
		if e.json {
			e.object(d)
			continue
		}
		found.row(string(d.Verdict), d.Check, strings.ReplaceAll(d.Says, "\n", "; "))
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

func (c *doctorCmd) examine(e *env) []doctor.Diagnosis {
	d := doctor.Doctor{Data: c.Data, Config: c.Config, Anchor: c.Anchor, NATS: c.NATS, NKey: c.NKey, Replicas: c.Replicas, Now: e.now, Getenv: e.getenv}
	if c.Bisect {
		log := source{target: target{data: c.data}}
		return []doctor.Diagnosis{d.Bisect(log.log(e, "replay"), c.Other)}
	}
	return d.Examine(e.ctx)
}

func exitFor(d doctor.Diagnosis) exit {
	switch {
	case d.Unavailable:
		return exitUnreachable
	case d.Verdict == doctor.Fault:
		return exitRefused
	}
	return exitDone
}
