package effecttest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The numbers that a gap skips are no lag and no loss, and the notifier repeats no earlier event.
func TestNodeReadsItsRenumberedFeed(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	receiver := newNotifyReceiver(t)
	r := testnode.New(t, testnode.NewService(t))
	r.Opts.Console = "127.0.0.1:0"
	r.WriteFile("effectd.yaml", "notify: {url: \""+receiver.URL+"\", on: [pause]}\n")
	pause := func(reason string) {
		t.Helper()
		r.OpenTask(events.TaskID(reason), 1)
		_, err := r.UserClient("operator").Pause(t.Context(), wire.PauseRequest{PauseScope: wire.PauseScope{TaskID: events.TaskID(reason)}, Reason: reason})
		testnode.Must(t, err)
		testnode.Eventually(t, "the pause is notified", func() bool { return receiver.count("pause", reason) > 0 })
	}
	openConsumer := func(name string) (c jetstream.Consumer) {
		t.Helper()
		js, err := jetstream.New(r.UserClient("auditor").Conn(), jetstream.WithDefaultTimeout(testnode.WaitTimeout))
		testnode.Must(t, err)
		c, err = js.Consumer(t.Context(), wire.FeedStream, name)
		testnode.Must(t, err)
		return c
	}
	r.Start()
	pause("before")
	r.Stop()
	dir := filepath.Join(t.TempDir(), "copy")
	testnode.Must(t, os.CopyFS(dir, os.DirFS(r.Dir)))
	r.Dir, r.Opts.Data = dir, dir
	_, err := offline.ConfirmPlace(offline.PlaceOptions{Data: dir}, testnode.FoldAndCheck(t, r.ReadStoredLog()))
	testnode.Must(t, err)
	notified := receiver.count("pause", "before")

	r.Start()
	defer r.Stop()
	pause("after")
	if got := receiver.count("pause", "before"); got != notified {
		t.Errorf("notifications of the earlier pause = %d, want %d", got, notified)
	}
	r.CheckFeed()
	m, err := openConsumer("audit-main-auditor").Next(jetstream.FetchMaxWait(testnode.WaitTimeout))
	testnode.Must(t, err)
	testnode.Must(t, m.DoubleAck(t.Context()))
	feed := r.Status().Feed
	if feed.First < 1e15 {
		t.Fatalf("first number = %d, want one that follows from the time", feed.First)
	}
	testnode.Eventually(t, "the consumer lags by all events but one", func() bool {
		return r.Metric(`effectd_audit_consumer_lag{stream="EFFECT_FEED"}`) == fmt.Sprint(feed.Last-feed.First)
	})
	for _, f := range r.Status().Findings {
		if strings.Contains(f.Message, "consumer") || strings.Contains(f.Message, "feed") {
			t.Errorf("the status has the finding %q, want none about the feed", f.Message)
		}
	}
}
