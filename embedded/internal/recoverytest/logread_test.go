package recoverytest

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// checkLogRead checks that reading the log page by page gives the stored bytes of `want`. Entries
// that were appended later are ignored.
func checkLogRead(t *testing.T, auditor *client.Client, limit int64, want []events.Stored) {
	t.Helper()
	var got []events.Raw
	for {
		page, err := auditor.LogRead(t.Context(), wire.LogReadRequest{From: int64(len(got) + 1), Limit: limit})
		if err != nil {
			t.Fatalf("reading from entry %d: %v", len(got)+1, err)
		}
		got = append(got, page.Items...)
		if len(page.Items) == 0 {
			break
		}
	}
	for i, e := range want {
		if i >= len(got) || !bytes.Equal(got[i], e.Body) {
			t.Fatalf("entry %d is missing or differs among %d entries, want its stored bytes", e.Seq, len(got))
		}
	}
}

func TestLogReadCrossesTheArchiveAndNeverSkipsIt(t *testing.T) {
	t.Parallel()
	a := startArchivingLedger(t, "")
	a.archiveAll()
	a.sendCharges(1)
	first := a.archiveAll().FirstSeq
	a.sendCharges(1)
	for _, limit := range []int64{0, 1, 3} {
		checkLogRead(t, a.UserClient("auditor"), limit, a.readWholeLog())
	}
	testnode.Must(t, os.Rename(a.archive, a.archive+".away"))
	_, err := a.UserClient("auditor").LogRead(t.Context(), wire.LogReadRequest{From: 1})
	if testnode.RefusalCode(err) != wire.LedgerUnavailable || !strings.Contains(err.Error(), a.archive) {
		t.Errorf("without the archive: %v, want ledger_unavailable and the archive's path", err)
	}
	if page, err := a.UserClient("auditor").LogRead(t.Context(), wire.LogReadRequest{From: int64(first)}); err != nil || len(page.Items) == 0 {
		t.Errorf("without the archive, the stream gave %d entries, %v; want some", len(page.Items), err)
	}
	testnode.Must(t, os.Rename(a.archive+".away", a.archive))
	checkLogRead(t, a.UserClient("auditor"), 0, a.readWholeLog())
}

// Each segment is fetched once, however small the pages are, and a read that waits for the storage
// holds up neither a producer nor another auditor.
func TestLogReadFromObjectsIsLinearAndDelaysNobody(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	a, _, bucket := startLedgerWithBuckets(t)
	a.AddUserAndReload("second", events.RoleAuditor)
	var status wire.Archive
	for range 12 {
		a.sendCharges(3)
		status = a.archiveAll()
	}
	want, before := a.readWholeLog(), bucket.Requests()
	checkLogRead(t, a.UserClient("auditor"), 1, want)
	if got, most := bucket.Requests()-before, 8*int(status.Segments); got > most {
		t.Errorf("%d requests for %d segments with %d entries, want at most %d", got, status.Segments, status.Archived, most)
	}

	reached, release, done := make(chan struct{}), make(chan struct{}), make(chan error)
	stall := sync.OnceFunc(func() { close(reached); <-release })
	resume := sync.OnceFunc(func() { close(release) })
	defer resume()
	bucket.Inject(func(_, name string) s3test.Fault {
		if strings.HasSuffix(name, ".zst") {
			stall()
		}
		return s3test.None
	})
	slow := a.UserClient("auditor")
	go func() { _, err := slow.LogRead(t.Context(), wire.LogReadRequest{From: 1}); done <- err }()
	testnode.Receive(t, "the read reaches the storage", reached)
	a.sendCharges(1)
	if page, err := a.UserClient("second").LogRead(t.Context(), wire.LogReadRequest{From: int64(status.FirstSeq)}); err != nil || len(page.Items) == 0 {
		t.Errorf("another auditor got %d entries, %v; want some", len(page.Items), err)
	}
	resume()
	testnode.Must(t, testnode.Receive(t, "the slow read ends", done))
}

// The node refuses an auditor without access to the log even if the server permits the request. A
// server with the configuration of an earlier version denies only this verb.
func TestLogReadOnMisconfiguredServer(t *testing.T) {
	t.Parallel()
	r := testnode.New(t, testnode.NewService(t))
	if _, _, err := r.OpenHome().AddUser(home.NewUser{Principal: "blind", Role: events.RoleAuditor, NoLog: true}); err != nil {
		t.Fatal(err)
	}
	r.SwitchToExternalServer(strings.NewReplacer("main.auditor.log.read", "main.auditor.none", "main.blind.ledger.usage", "main.blind.log.read",
		"main.producer.run.get", "main.producer.log.read").Replace)
	t.Cleanup(r.Stop)
	r.Start()
	for _, who := range []string{"blind", "producer"} {
		_, err := r.UserClient(who).LogRead(t.Context(), wire.LogReadRequest{From: 1})
		testnode.WantRefusal(t, err, wire.Forbidden)
	}
	_, err := r.UserClient("auditor").LogRead(t.Context(), wire.LogReadRequest{From: 1})
	if !errors.Is(err, client.ErrDenied) || !strings.Contains(err.Error(), "effectd nats-config") {
		t.Errorf("with an old configuration: %v, want a denial that names effectd nats-config", err)
	}
	r.OpenTask("shop", 100)
	testnode.WantSettled(t, r.Submit("r", "1"), events.OutcomeSucceeded)
}

// Whichever node replies, the log includes what the caller has already been told.
func TestLogReadOnSeveralNodesIncludesAcknowledgedEntries(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	_, leader, _ := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	for i := range 20 {
		seq := leader.Submit("r", strings.Repeat("x", i+1)).Position.Seq
		testnode.Eventually(t, "a node replies", func() bool {
			page, err := leader.UserClient("auditor").LogRead(t.Context(), wire.LogReadRequest{From: int64(seq)})
			if testnode.RefusalCode(err) != wire.LedgerUnavailable && (err != nil || len(page.Items) == 0) {
				t.Fatalf("entry %d: %d entries, %v; want the entry that was just acknowledged", seq, len(page.Items), err)
			}
			return err == nil
		})
	}
}
