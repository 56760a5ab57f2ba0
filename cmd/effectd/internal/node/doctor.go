package node

import (
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/doctor"
)

// DoctorCmd runs the checks in package doctor and prints the results.
type DoctorCmd struct {
	cli.DataDirFlag
	Config string `placeholder:"DIR" type:"path" help:"Directory that contains the operations, policy, secrets and settings (default: the node's last configuration directory, or the data directory)."`
	Anchor string `placeholder:"DIR" type:"path" help:"Directory that contains the anchor (default: inside the data directory)."`
	Bisect bool   `help:"Instead of running the usual checks, find the first entry at which the projection differs from a replay of the log. If you pass a second data directory, the two directories' projections are compared instead."`
	NATS   string `name:"nats" placeholder:"URL" help:"External NATS servers to check (default: the servers that the running node uses)."`
	NKey   string `name:"nkey" placeholder:"FILE" type:"existingfile" help:"File with the nkey seed that the ledger uses to connect to the --nats servers (default: keys/ledger.nk in the data directory)."`
	cli.NATSFlags
	cli.LedgerContextFlag
	Monitors []string `name:"nats-monitor" placeholder:"URL" help:"Monitoring URLs of the external NATS servers, such as http://nats-1:8222. Used to check that the servers sync every write."`
	Replicas bool     `help:"Read the whole log from every server in the cluster, even if the log is large, and fail if a server cannot be read."`
	Other    string   `arg:"" optional:"" type:"existingdir" placeholder:"DIR" help:"Second data directory to compare with. Requires --bisect."`
}

// Validate checks that a directory argument is given only with --bisect. It is called by kong.
func (c *DoctorCmd) Validate() error {
	if c.Other != "" && !c.Bisect {
		return clierr.Usage("a directory argument is allowed only with --bisect; use --data DIR to specify which data directory to check", "")
	}
	return nil
}

// Run implements the command. The most severe finding determines the exit code.
func (c *DoctorCmd) Run(e *cli.Env) error {
	worst := cli.ExitDone
	found := e.NewPage(e.Out)
	for _, d := range c.runChecks(e) {
		worst = max(worst, diagnosisExitCode(d))
		d = d.WithFlags(e)
		if e.JSON {
			e.PrintJSON(d)
			continue
		}
		if d.Check == "law" { // the JSON output keeps the name that scripts know
			d.Check = "rules"
		}
		found.Row(string(d.Verdict), d.Check, strings.ReplaceAll(d.Says, "\n", "; "))
		for choice := range strings.Lines(d.Do) {
			found.Row("", "", "→ "+strings.TrimSpace(choice))
		}
	}
	found.Flush()
	if worst != cli.ExitDone {
		return worst
	}
	return nil
}

func (c *DoctorCmd) runChecks(e *cli.Env) []doctor.Diagnosis {
	d := doctor.Doctor{Data: c.Data, Config: c.Config, Anchor: c.Anchor, NATS: c.NATS, NKey: c.NKey, Settings: c.Settings(), Monitors: c.Monitors, Replicas: c.Replicas, Now: e.Now, Getenv: e.Getenv}
	if c.Bisect {
		log := cli.LogSourceFlags{Target: cli.Target{DataDirFlag: c.DataDirFlag}}
		return []doctor.Diagnosis{d.Bisect(log.Entries(e, "replay"), c.Other)}
	}
	var err error
	if d.Backup, err = e.BackupFromEnvironment(); err != nil {
		return []doctor.Diagnosis{{Check: "configuration", Verdict: doctor.Fault, Says: err.Error()}}
	}
	return d.Examine(e.Ctx)
}

func diagnosisExitCode(d doctor.Diagnosis) cli.ExitStatus {
	switch {
	case d.Unavailable:
		return cli.ExitUnreachable
	case d.Verdict == doctor.Fault:
		return cli.ExitRefused
	}
	return cli.ExitDone
}
