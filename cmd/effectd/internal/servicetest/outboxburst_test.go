//go:build system || soak

package servicetest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A new ledger's queue takes a burst during a pause. Neither the relay nor the backup works on the requests
// that only wait, and each is sent once after a kill.
func TestQueuedBurstSurvivesKill(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	const orders = 20_000
	s, metrics := newOutboxSetup(t), freeAddress()
	backup := filepath.Join(s.dir, "backup")
	settings := must(os.ReadFile(filepath.Join(s.node.dir, "effectd.yaml")))(t)
	writeFile(t, s.node.dir, "effectd.yaml", fmt.Sprintf("%sbackup: %s\nbackup_every: 200ms\n", settings, backup))
	s.killNode()
	s.killNode = s.node.serve("--metrics", metrics)
	s.node.mustRun("task", "amend", "payables", "--budget", fmt.Sprint("effects=", orders))
	s.node.mustRun("pause", "--reason", "maintenance")
	s.query(`create sequence rounds;
		create function count_round() returns trigger language plpgsql as $$ begin perform nextval('rounds'); return null; end $$;
		create trigger count_round after update on outbox_cursor for each statement execute function count_round()`)
	s.startRelay("relay", "-recheck", "1s")

	copied, inserted := filepath.Join(backup, "requests.jsonl"), 0
	queue := func(n int) {
		s.query(fmt.Sprintf(`insert into outbox (step, task, operation, payload) select 'charge-' || i, 'payables', 'charge',
			jsonb_build_object('invoice', i::text, 'cents', 1) from generate_series(%d, %d) i`, inserted, inserted+n-1))
		inserted += n
		eventually(t, fmt.Sprint(inserted, " requests in the backup"), func() bool {
			text, _ := os.ReadFile(copied)
			return bytes.Count(text, []byte("\n")) == inserted
		})
		s.awaitRows(inserted, "status = 'queued'")
	}
	countRounds := func() int { return must(strconv.Atoi(s.query("select last_value from rounds")))(t) }
	queue(orders / 10)
	first := must(os.Open(copied))(t) // no other file can get its identity while it is open
	defer first.Close()
	for inserted < orders {
		queue(orders / 10)
	}
	if !os.SameFile(must(first.Stat())(t), must(os.Stat(copied))(t)) {
		t.Error("the backup has rewritten the queue, want it to append each request once")
	}
	busyRounds := countRounds()
	eventually(t, "some idle rounds", func() bool { return countRounds() >= busyRounds+20 })
	_, scraped := testkit.Scrape(t, s.node.dir, "http://"+metrics+"/metrics")
	found := regexp.MustCompile(`effectd_refused_total\{code="unknown_effect"\} (\d+)`).FindSubmatch([]byte(scraped))
	lookups, rounds := must(strconv.Atoi(string(found[1])))(t), countRounds()
	t.Logf("%d lookups in %d rounds", lookups, rounds)
	if lookups < orders || lookups > orders+rounds {
		t.Errorf("lookups = %d, want one for each of the %d rows, and at most one for each of the %d rounds", lookups, orders, rounds)
	}

	// The relay would hide a loss by publishing again.
	s.query(`alter table outbox add constraint published_once check (status <> 'sending')`)
	s.killNode()
	s.killNode = s.node.serve()
	s.node.mustRun("resume")
	for done := 0; done < orders; { // only a stall fails, because the speed depends on the machine
		before := done
		eventually(t, fmt.Sprint("more than ", before, " payments"), func() bool {
			done = must(strconv.Atoi(s.query("select count(*) from outbox, pg_sleep(1) where status = 'done'")))(t)
			return done > before
		})
	}
	for id := range orders {
		s.wantCharges(1, id)
	}
	eventually(t, "an empty queue in the backup", func() bool { return must(os.Stat(copied))(t).Size() == 0 })
	s.node.mustRun("verify")
}
