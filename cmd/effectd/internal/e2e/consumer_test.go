package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// fetchAsAuditor takes n messages from the auditor's consumer of the feed, without acknowledging them.
func fetchAsAuditor(t *testing.T, data string, n int) (consumer jetstream.Consumer, messages []jetstream.Msg) {
	t.Helper()
	node := mustGet(nodefile.Read(data))(t)
	key := mustGet(nats.NkeyOptionFromSeed(filepath.Join(data, "keys", "auditor.nk")))(t)
	conn := mustGet(nats.Connect(node.NATSURL, key, nats.CustomInboxPrefix("_INBOX.main.auditor"), nats.Timeout(waitTimeout)))(t)
	t.Cleanup(conn.Close)
	js := mustGet(jetstream.New(conn, jetstream.WithDefaultTimeout(waitTimeout)))(t)
	eventually(t, "the auditor has a consumer", func() bool {
		var err error
		consumer, err = js.Consumer(t.Context(), wire.FeedStream, "audit-main-auditor")
		return err == nil
	})
	for m := range mustGet(consumer.Fetch(n, jetstream.FetchMaxWait(waitTimeout)))(t).Messages() {
		messages = append(messages, m)
	}
	return consumer, messages
}

// mustGet returns a function that fails the test if err is set, and returns v otherwise.
func mustGet[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func TestDocumentedConsumerStoresRedeliveredEvents(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startPlainLedger(t, "")
	if rule := extractCodeBlocks(readFile(t, repoDir+"/docs/guides/auditing.md"), "js")[0]; !strings.Contains(readFile(t, repoDir+"/docs/nats/consume.mjs"), rule) {
		t.Errorf("the manual has this code, want it to be part of consume.mjs:\n%s", rule)
	}
	l.effectd("submit", "-t", "press", "-o", "note", "--run-id", "r", "--step", "a", "--wait", "terminal", `{"name": "a", "text": "A."}`)
	total := strings.Count(l.effectd("export"), `"actor":`)
	consumer, crashed := fetchAsAuditor(t, l.data, 4)
	reader := l.start(l.program("nats.js", "consume"))
	hasAll := func() bool {
		files, _ := os.ReadDir(filepath.Join(l.dir, "events"))
		return len(files) == total
	}
	reader.await("it has stored the events that another reader holds, and the newer ones", hasAll)
	for _, m := range crashed { // as the server does when the acknowledgements time out
		if err := m.Nak(); err != nil {
			t.Fatal(err)
		}
	}
	reader.await("it has acknowledged the redelivered events", func() bool {
		info, err := consumer.Info(t.Context())
		return err == nil && info.AckFloor.Stream == uint64(total)
	})
	if !hasAll() {
		t.Errorf("events/ has changed, want the %d events once", total)
	}
}

func TestStatusWarnsOfConsumerThatLosesEvents(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	b := &books{t: t, dir: newLedgerDir(t)}
	editFile(t, filepath.Join(b.dir, "effectd.yaml"), func(text string) string { return text + "\nfeed_bytes: 1MiB\n" })
	b.do("user", "add", "idle", "--role", "auditor").want(t, 0)
	serve(t, b.dir)
	_, fetched := fetchAsAuditor(t, b.dir, 4)
	for _, m := range fetched[:2] {
		if err := m.DoubleAck(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	policy := readFile(t, filepath.Join(b.dir, "policy.cedar"))
	fill := func(events int) { // with 45 KiB each
		for range events {
			writeFileInDir(t, b.dir, "policy.cedar", fmt.Sprintf("%s// %d %s\n", policy, time.Now().UnixNano(), strings.Repeat("x", 45<<10-len(policy))))
			b.do("policy", "apply", "--yes").want(t, 0)
		}
	}
	awaitWarning := func(text string) {
		t.Helper()
		eventually(t, "the status says that the consumer "+text, func() bool { return strings.Contains(b.do("ledger", "status").out, text) })
	}
	fill(20)
	awaitWarning("about to lose events")
	fill(6)
	awaitWarning("has lost at least")
	awaitWarning("had fetched 2,")
	if out := b.do("ledger", "status").want(t, 0).out; !strings.Contains(out, "main/auditor") || strings.Contains(out, "main/idle") {
		t.Errorf("the status should warn of the consumer in use, and of no other:\n%s", out)
	}
	if out := b.do("ledger", "status", "--as", "producer").out; strings.Contains(out, "main/auditor") {
		t.Errorf("a producer's status names the auditor, want no warning:\n%s", out)
	}
	_, metrics := testkit.Scrape(t, b.dir, mustGet(nodefile.Read(b.dir))(t).APIURL+"/metrics")
	const gauge = `effectd_audit_consumer_lag{stream="EFFECT_FEED"} `
	if _, value, _ := strings.Cut(metrics, gauge); value == "" || value[0] == '0' {
		t.Errorf("%s= %.9q, want the lag", gauge, value)
	}
}
