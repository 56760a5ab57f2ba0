package e2e

import (
	"encoding/json/v2"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A numberReader is an ordered consumer of nats.go that records the event of each number.
type numberReader struct {
	mu     sync.Mutex
	ids    map[uint64]string
	isRead map[string]bool
}

func startNumberReader(l *readLedger) *numberReader {
	t := l.t
	_, file, inbox := l.consumerOwner()
	key := mustGet(nats.NkeyOptionFromSeed(filepath.Join(l.dir, "keys", file)))(t)
	nc := mustGet(nats.Connect(l.url, key, nats.CustomInboxPrefix(inbox), nats.Timeout(waitTimeout), nats.MaxReconnects(-1),
		nats.IgnoreAuthErrorAbort(), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})))(t)
	t.Cleanup(nc.Close)
	ordered := mustGet(mustGet(jetstream.New(nc))(t).OrderedConsumer(t.Context(), wire.FeedStream, jetstream.OrderedConsumerConfig{}))(t)
	r := &numberReader{ids: map[uint64]string{}, isRead: map[string]bool{}}
	consuming := mustGet(ordered.Consume(func(m jetstream.Msg) {
		if meta, err := m.Metadata(); err == nil {
			r.mu.Lock()
			defer r.mu.Unlock()
			id := m.Headers().Get("ce-id")
			r.ids[meta.Sequence.Stream], r.isRead[id] = id, true
		}
	}))(t)
	t.Cleanup(consuming.Stop)
	return r
}

// awaitLog waits until the reader has the log's last event under its number, and wants it to have all others.
func (r *numberReader) awaitLog(l *readLedger, when string) {
	l.t.Helper()
	logged := l.loggedIDs()
	first := l.feedStatus().First
	eventually(l.t, "nats.go's ordered consumer has the newest event "+when, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.isRead[logged[len(logged)-1]]
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, id := range logged {
		if number := first + uint64(i); r.ids[number] != id {
			l.t.Fatalf("%s, nats.go's ordered consumer has %q as number %d, want %s", when, r.ids[number], number, id)
		}
	}
}

func (l *readLedger) feedStatus() wire.Feed {
	l.t.Helper()
	var s wire.Status
	if err := json.Unmarshal([]byte(l.mustRun(l.dir, "effectd ledger status --json")), &s); err != nil {
		l.t.Fatal(err)
	}
	return s.Feed
}

// wantNewNumbers wants the last gap to have its time as its number, and the feed to begin after `used`.
func (l *readLedger) wantNewNumbers(used uint64) {
	l.t.Helper()
	first := l.feedStatus().First
	number, want := first, uint64(0)
	var gap uint64
	for line := range strings.Lines(l.mustRun(l.dir, "effectd export | jq -c '.events[]'")) {
		var ev struct {
			Time events.Instant `json:"time"`
			Data struct {
				IsGap bool `json:"history_missing"`
			} `json:"data"`
		}
		if json.Unmarshal([]byte(line), &ev) == nil && ev.Data.IsGap {
			gap, want = number, uint64(ev.Time.Time().UnixMicro())
		}
		number++
	}
	if first <= used || gap != want || want == 0 {
		l.t.Errorf("the feed begins at %d and has the gap at %d, want more than %d, and %d", first, gap, used, want)
	}
}

// Stock readers that resume by number get every event of a restored log, and a consumer that the
// restore has deleted fails. They sleep through the second restore until its history is the longer one.
func TestFeedReadersGetEveryEventAfterTwoRestores(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, servers := range map[string]int{"embedded": 0, "three servers": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := startReadLedger(t, servers)
			all, inGo := newLogReaders(l, "watch", "PostgreSQL", "mirror"), startNumberReader(l)
			shared, provided := all.named("shared consumer"), all.named("provided consumer", "direct gets")
			all.start()
			l.pay(1, 1)
			all.wantLog("at first") // a library does not retry its first connection
			l.awaitBackup()
			l.node.signalAndWait(t, syscall.SIGTERM)
			l.mustRun(l.dir, "cp -a backup backup.saved")
			l.startNode()

			for restore := 1; restore <= 2; restore++ {
				when := fmt.Sprint("after restore ", restore)
				all.restartPulls()
				l.pay(4, 1)
				all.wantEveryEvent(fmt.Sprint("before restore ", restore))
				l.mustRun(l.dir, "rm -f log.jsonl; effectd export --out log.jsonl")
				used, had := l.feedStatus().Last, len(l.loggedIDs())
				if restore == 2 {
					all.signal(syscall.SIGSTOP)
				}
				l.restoreBackup()
				l.wantNewNumbers(used)
				l.wantExportToNameRestore()
				if restore == 2 {
					l.payBeyond(had)
					l.wantExportToNameRestore()
					all.signal(syscall.SIGCONT)
				}
				all.restartPulls()
				all.resuming().wantEveryEvent(when)
				provided.wantEveryEvent(when)
				inGo.awaitLog(l, when)
				shared.wantFailure(when)
				shared.repair()
			}

			// A durable consumer that its owner creates again, at the number that it had reached.
			owner, _, _ := l.consumerOwner()
			l.mustRun(l.dir, owner+"consumer add EFFECT_FEED again --pull --deliver 20 --ack all --defaults")
			count := len(l.loggedIDs())
			got := l.mustRun(l.dir, fmt.Sprintf("%sconsumer next EFFECT_FEED again --count %d --raw | jq -r .id", owner, count))
			if want := strings.Join(l.loggedIDs()[:count], "\n") + "\n"; got != want {
				t.Errorf("a consumer from an old number has the events\n%s\nwant\n%s", got, want)
			}

			before := l.describeFeed()
			l.mustRun(l.dir, "effectd recover --data drill --from backup --accept-loss")
			l.node.signalAndWait(t, syscall.SIGTERM)
			if !l.isExternal {
				l.mustRun(l.dir, "effectd move --to moved; rm -r effectd-data; ln -s moved effectd-data")
			}
			l.startNode()
			l.pay(1, 1)
			if after := l.describeFeed(); after != before {
				t.Errorf("after a drill, a restart and a move, the feed is\n%s\nwant\n%s", after, before)
			}
			inGo.awaitLog(l, "after a restart")
		})
	}
}

// describeFeed prints the feed's identity, its first number and its durable consumers.
func (l *readLedger) describeFeed() string {
	l.t.Helper()
	owner, _, _ := l.consumerOwner()
	return l.mustRun(l.dir, owner+`stream info EFFECT_FEED --json | jq -c '[.created, .config.metadata.effectd_epoch, .state.first_seq]'
		for name in results again; do `+owner+"consumer info EFFECT_FEED $name --json | jq .created; done")
}

// wantExportToNameRestore exports onto a file that ends in the lost history.
func (l *readLedger) wantExportToNameRestore() {
	t := l.t
	t.Helper()
	before := readFile(t, filepath.Join(l.dir, "log.jsonl"))
	out, err := l.command(l.dir, "effectd export --out log.jsonl").CombinedOutput()
	text := string(out)
	if err == nil || !strings.Contains(text, "the ledger was restored at") || !strings.Contains(text, "new file") || strings.Contains(text, "trust") {
		t.Errorf("export onto its old file = %v, %q; want it to name the restore and a new file, and no distrust", err, text)
	}
	if readFile(t, filepath.Join(l.dir, "log.jsonl")) != before {
		t.Error("the old export has changed, want it kept")
	}
}

// The switch from log format 8 keeps the feed's stream, its numbers and its consumers.
func TestUpgradeKeepsFeed(t *testing.T) {
	t.Parallel()
	l := fixtureLedger{t, unpackFixture(t, "release10.tgz")}
	data := filepath.Join(l.dir, "ledger")
	readCreationTimes := func() map[string]time.Time {
		stream := filepath.Join(data, "nats/jetstream/EFFECTD/streams", wire.FeedStream)
		times := map[string]time.Time{}
		for _, file := range append(mustGet(filepath.Glob(stream+"/obs/audit-*/meta.inf"))(t), stream+"/meta.inf") {
			var meta struct{ Created time.Time }
			if err := json.Unmarshal(mustGet(os.ReadFile(file))(t), &meta); err != nil || meta.Created.IsZero() {
				t.Fatalf("%s has no creation time: %v", file, err)
			}
			times[file] = meta.Created
		}
		return times
	}
	before := readCreationTimes()
	node := withRootKey(format4RootKey).serve(t, data)
	eventually(t, "the feed has every event under its ordinal", func() bool {
		feed := decodeJSON[wire.Status](t, l.do("ledger", "status", "--json")).Feed
		return feed.First == 1 && feed.Behind == 0 && feed.Last == uint64(strings.Count(l.do("export").out, `"actor":`))
	})
	stopNode(t, node)
	if after := readCreationTimes(); len(before) < 2 || !maps.EqualFunc(after, before, time.Time.Equal) {
		t.Errorf("the feed and its consumers were created at %v, want %v", after, before)
	}
}
