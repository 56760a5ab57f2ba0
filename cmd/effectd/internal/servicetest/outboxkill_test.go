//go:build system || soak

package servicetest

import (
	"encoding/json/v2"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// Orders commit or roll back while two relays, the node and the database are killed. The service
// charges for every request, and its record must have each committed order once, and no other.
func TestOutboxPaysEachCommittedOrderOnce(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	const phases, writers, perWriter = 10, 4, 50
	const orders = phases * writers * perWriter
	random := rand.New(rand.NewPCG(tiertest.Seed(t), 0))
	s := newOutboxSetup(t)
	s.query(`create table regressions (step text);
		create function record_regression() returns trigger language plpgsql as $$ begin insert into regressions values (new.step); return new; end $$;
		create trigger record_regression before update on outbox for each row
		when (new.entry < old.entry or old.status = 'done' and new.status <> 'done') execute function record_regression()`)
	relays := []outboxRelay{s.startRelay("first"), s.startRelay("second")}

	// While the test receives from inFlight, the next charge waits for the kill of the node.
	inFlight := make(chan chan struct{})
	for id := range orders {
		s.service.answerOnce(fmt.Sprint(id), func() int {
			killed := make(chan struct{})
			select {
			case inFlight <- killed:
				<-killed
			default:
			}
			return http.StatusCreated
		})
	}
	hits := map[string]int{}
	var interrupted atomic.Int32
	killRelay := func(i int) {
		if s.killMidRound(relays[i]) {
			hits[relays[i].name]++
		}
		relays[i] = s.startRelay(relays[i].name)
	}
	faults := []func(){
		func() { killRelay(0) },
		func() { killRelay(1) },
		func() {
			select {
			case killed := <-inFlight:
				defer close(killed)
				hits["node"]++
			case <-time.After(2 * time.Second):
			}
			s.killNode()
			s.killNode = s.node.serve()
		},
		func() {
			s.postgres.kill()
			s.postgres.start()
		},
	}
	isInvalid := func(id int) bool { return id%100 == 7 }
	for phase := range phases {
		var writing sync.WaitGroup
		for writer := range writers {
			var transactions []string
			for i := range perWriter {
				id := (phase*perWriter+i)*writers + writer
				end := "commit;"
				if random.IntN(5) == 0 {
					end = "rollback;"
				}
				// The delay makes the transactions commit out of order.
				pairs := []string{"commit;", fmt.Sprintf("select pg_sleep(%.3f); %s", random.Float64()/8, end)}
				if isInvalid(id) {
					pairs = append(pairs, "4200}", "0}")
				}
				transactions = append(transactions, s.orderSQL(id, pairs...))
			}
			writing.Go(func() { interrupted.Add(s.runTransactions(transactions)) })
		}
		for _, i := range random.Perm(len(faults)) {
			faults[i]()
		}
		writing.Wait()
		// Otherwise, a slow machine would make most payments after the last kill.
		eventually(t, "the relays to catch up", func() bool {
			return s.query(fmt.Sprintf("select count(*) < %d from outbox where status in ('new', 'sending')", perWriter)) == "t"
		})
	}
	hits["database"] = int(interrupted.Load())
	t.Logf("each was killed %d times; uncommitted rounds, unanswered charges and interrupted transactions: %v", phases, hits)
	for _, name := range []string{"first", "second", "node", "database"} {
		if hits[name] == 0 {
			t.Errorf("no kill of %q interrupted any work", name)
		}
	}

	// An operator follows the advice for the sends that a kill has interrupted. A command is refused if
	// the row is outdated.
	remedies := map[string][]string{"ask_operator": {"reconcile"}, "new_step": {"retry", "--replace", "--yes"}}
	eventually(t, "every row to be done or denied", func() bool {
		for status, command := range remedies {
			for id := range strings.FieldsSeq(s.query("select effect_id from outbox where status = '" + status + "'")) {
				r := s.node.run(append(command, id)...)
				t.Logf("%s %s: exit code %d\n%s%s", command[0], id, r.code, r.stdout, r.stderr)
			}
		}
		return s.query("select count(*) from outbox where status not in ('done', 'denied')") == "0"
	})
	ledger := must(client.Open(t.Context(), client.Config{Data: s.node.dir, User: "producer"}))(t)
	defer ledger.Close()
	committed := strings.Fields(s.query("select id from orders"))
	var rows map[string]string
	check(t, json.Unmarshal([]byte(s.query("select json_object_agg(step, status || '|' || reason) from outbox")), &rows))
	paid := 0
	for id := range orders {
		step, want, charges := fmt.Sprint("charge-", id), "", 0
		result := must(ledger.Step(t.Context(), "outbox", step))(t)
		refused, _ := result.(client.Refused)
		switch isCommitted := slices.Contains(committed, strconv.Itoa(id)); {
		case !isCommitted:
			if refused.Code != "unknown_effect" || refused.Request != nil {
				t.Errorf("the ledger has %q for order %d, which was not committed", result, id)
			}
		case isInvalid(id):
			want = "denied|input_schema_violation"
		default:
			want, charges = string(result.Snapshot().Advice)+"|", 1
		}
		if !strings.HasPrefix(rows[step], want) {
			t.Errorf("row %s = %q, want %q", step, rows[step], want)
		}
		s.wantCharges(charges, id)
		paid += charges
	}
	t.Logf("%d orders, %d committed, %d paid", orders, len(committed), paid)
	if len(committed) < orders/2 || len(committed) == orders {
		t.Errorf("%d of %d orders were committed, want most but not all", len(committed), orders)
	}
	if got := s.query("select step from regressions"); got != "" {
		t.Errorf("rows whose advice went backward = %q, want none", got)
	}
	s.node.mustRun("verify")
}

// runTransactions tries each transaction once, and returns how many of them lost their connection.
func (s *outboxSetup) runTransactions(transactions []string) (interrupted int32) {
	const begin = "\\echo started\n"
	for len(transactions) > 0 && s.t.Context().Err() == nil {
		cmd := s.postgres.command("psql", "-qAt", "-v", "ON_ERROR_STOP=1", s.database)
		cmd.Stdin = strings.NewReader(begin + strings.Join(transactions, "\n"+begin))
		out, err := cmd.Output()
		started := strings.Count(string(out), "started")
		transactions = transactions[started:]
		if started == 0 { // the database is down
			time.Sleep(100 * time.Millisecond)
		} else if err != nil {
			interrupted++
		}
	}
	return interrupted
}
