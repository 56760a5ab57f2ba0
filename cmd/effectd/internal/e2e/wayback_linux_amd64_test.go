package e2e

import (
	"regexp"
	"testing"
	"time"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

const noOverwriteSetting = "payload_overwrite: false\n" // since 0.9.0

// Version 0.10.0 verifies, serves and restores what this version has written. Add any new behaviour
// that stores something to [agingLedger.useNewBehaviour].
func TestWayBackToRelease10(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	release10.checkWayBack(t, noOverwriteSetting, func(string) bool { return false })
}

func TestWayBackToRelease9(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	release9.checkWayBack(t, noOverwriteSetting, func(string) bool { return false })
}

// Version 0.8.0 does the same, once the newer settings are removed.
func TestWayBackToRelease8(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	release8.checkWayBack(t, "", release8FaultPattern.MatchString)
}

// checkWayBack runs the release with the given settings. Only its own restore may have known faults.
func (r release) checkWayBack(t *testing.T, settings string, isKnownFault func(string) bool) {
	current, release := testkit.Effectd(t), r.build(t)
	forEachBackup(t, current, func(s *agingSite) {
		s.payloadBytes = "8MiB" // version 0.8.0 also restores expired payloads
		l := newAgingLedger(s)
		l.visitWith(release, l.useNewBehaviour(settings))

		live := l.loseDisk()
		l.restore(live)
		l.visitWith(release, live)
		for _, f := range l.faults {
			s.Error(f)
		}

		live = l.loseDisk()
		s.program, l.faults = release, nil
		l.restore(live)
		for _, f := range l.faults {
			if !isKnownFault(f) {
				s.Error(f)
			}
		}
	})
}

// release8FaultPattern matches what a restore by 0.8.0 also gets wrong with its own backups.
var release8FaultPattern = regexp.MustCompile(`mentions a profile|the restored limits|expired results are readable`)

// useNewBehaviour leaves a stopped ledger with a pruned backup, small and deleted blocks, and the record
// of a refused producer. It keeps only the given settings, and returns the steps whose results are live.
func (l *agingLedger) useNewBehaviour(settings string) (live []agingStep) {
	l.settings = noOverwriteSetting
	l.age(2, 1)
	l.settings = settings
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
	l.must("verify")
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
