package store

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/eventlog"
)

// fakeReplicas simulates a large log that is replicated on three servers. Its checks return a
// result for only one of those servers.
type fakeReplicas struct {
	replica  eventlog.Replica
	contents bool // whether the last check asked to read every entry
}

func (f *fakeReplicas) Status(context.Context) (eventlog.Status, error) {
	return eventlog.Status{Replicas: 3, Bytes: 2 * maxStartupScrubBytes}, nil
}

func (f *fakeReplicas) CheckReplicas(_ context.Context, c eventlog.ReplicaCheck) ([]eventlog.Replica, error) {
	f.contents = c.Contents
	return []eventlog.Replica{f.replica}, nil
}

// Once a server's replica is found to be damaged, the problem is reported until a later check has
// successfully read all of the replica's entries.
func TestDamagedReplicaIsReportedUntilVerified(t *testing.T) {
	t.Parallel()
	log := &fakeReplicas{}
	w := &replicaWatcher{log: log, problems: &monitor.Problems{}, scrubInterval: 24 * time.Hour}
	intact := eventlog.Replica{Server: "s3", Checked: true}
	for i, step := range []struct {
		replica            eventlog.Replica
		contents, reported bool
	}{
		{intact, true, false},
		{eventlog.Replica{Server: "s3", Checked: true, Damage: "lacks entry 7"}, false, true},
		{eventlog.Replica{Server: "s3"}, true, true},
		{intact, true, false},
		{intact, false, false},
	} {
		log.replica = step.replica
		if err := w.check(t.Context()); err != nil {
			t.Fatal(err)
		}
		problems := w.problems.Current()
		reported := len(problems) == 1 && strings.Contains(problems[0].Message, "s3 lacks entry 7")
		if log.contents != step.contents || reported != step.reported {
			t.Errorf("step %d: read contents: %v, problems: %v", i, log.contents, problems)
		}
	}
}

func TestOldNATSServerVersionsAreRejected(t *testing.T) {
	t.Parallel()
	for version, old := range map[string]bool{"1.14.1": true, "2.9.25": true, "2.10.29": true, "2.11.0": false, "2.12.0-RC.1": false, "3.0.0": false, "": false} {
		if err := site.CheckServerVersion(version); errors.Is(err, site.ErrServerVersion) != old {
			t.Errorf("%q: %v", version, err)
		}
	}
}
