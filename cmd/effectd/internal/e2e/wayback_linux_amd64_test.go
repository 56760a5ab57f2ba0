package e2e

import (
	"os"
	"testing"
	"time"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// Version 0.10.0 verifies, serves and restores what this version has written to a cluster in log format 8.
// Add any new behaviour that stores something to [agingLedger.useNewBehaviour].
func TestWayBackToRelease10(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	current, release := testkit.Effectd(t), release10.build(t)
	forEachBackup(t, release, func(s *agingSite) {
		s.payloadBytes, s.settings = "8MiB", singleReplicaConfig
		l := newAgingLedger(s)
		s.check(os.Rename(s.path("ledger/nats"), s.path("store")))
		s.env = append(s.env, "SSL_CERT_FILE="+s.path("tls/ca.pem"))
		_, s.server = s.startNATS(s.must("nats-config", "--store", s.path("store"), "--config", agingRules).out)
		s.program = current
		l.visitWith(release, l.useNewBehaviour())

		live := l.loseDisk()
		s.program, s.server = release, nil
		l.restore(live)
		for _, f := range l.faults {
			s.Error(f)
		}
	})
}

// useNewBehaviour leaves a stopped ledger with a pruned backup, small and deleted blocks, and the record
// of a refused producer. It returns the steps whose results are live.
func (l *agingLedger) useNewBehaviour() (live []agingStep) {
	l.age(2, 1)
	l.serve(time.Hour)
	producers := l.connect()
	defer producers.close()
	round := producers.work()
	l.steps = append(l.steps, round...)
	l.must("payload", "shred", "--run-id", round[0].kind, "--step", round[0].name)
	_, err := producers.web.Do(l.Context(), client.Request{Task: "default", Operation: "unregistered", Run: "r", Step: "s", Payload: struct{}{}})
	l.check(err)
	l.run("attention").want(l.T, 1).wantStdout(l.T, "unknown_operation")
	stopNode(l.T, l.node)
	return round[1:]
}

// visitWith lets another program verify the ledger and its backup, read the live results, and continue.
func (l *agingLedger) visitWith(program string, live []agingStep) {
	defer func(before string) { l.program = before }(l.program)
	l.program = program
	l.must("verify", "--nats", l.server[1], "--nkey", l.path(l.data+"/keys/auditor.nk"), "--as", "auditor")
	l.must("verify", "--from", l.backup)
	l.serve(time.Hour)
	producers := l.connect()
	defer producers.close()
	if n := producers.countReadable(live); n != len(live) {
		l.report("the release reads %d live results, want %d", n, len(live))
	}
	l.steps = append(l.steps, producers.work()...)
	l.must("archive", "run", "--keep", "0s") // waits for the backup
	if troubles := l.status().Troubles; len(troubles) > 0 {
		l.report("the release reports %q, want no trouble", troubles)
	}
	stopNode(l.T, l.node)
}
