package testnode

import (
	"cmp"
	"context"
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

func NewIncarnation() events.Incarnation { return events.Incarnation(site.NewID()) }

// StartWriter runs a writer on a log until the test ends, starting from the log's current state.
func StartWriter(t testing.TB, cfg ledger.Config, log eventlog.Log) *ledger.Ledger {
	t.Helper()
	l, stop := StartStoppableWriter(t, cfg, log)
	t.Cleanup(stop)
	return l
}

func StartStoppableWriter(t testing.TB, cfg ledger.Config, log eventlog.Log) (l *ledger.Ledger, stop func()) {
	t.Helper()
	cfg.Writer, cfg.Entropy, cfg.Logger = NewIncarnation(), rand.Reader, NewLogger()
	cfg.CommitTimeout = cmp.Or(cfg.CommitTimeout, WaitTimeout)
	l = ledger.New(cfg, log, FoldAndCheck(t, ReadAll(t, log)))
	return l, leadership.Spawn(context.Background(), l.Run)
}

// MustDo submits a command and fails the test unless the command is accepted.
func MustDo(t testing.TB, l *ledger.Ledger, who events.Actor, c aggregate.Command) ledger.Outcome {
	t.Helper()
	o, err := l.Do(t.Context(), who, c)
	Must(t, err)
	if o.Refusal != nil {
		t.Fatal(o.Refusal)
	}
	return o
}

var (
	Producer = aggregate.Caller{Tenant: "main", Principal: "producer"}
	Operator = aggregate.Caller{Tenant: "main", Principal: "operator"}
)

// BootstrapWithServiceURL is like bootstrap, but the ledger's operation sends its effects to the
// service at url.
func BootstrapWithServiceURL(t testing.TB, l *ledger.Ledger, url string, producers ...events.Principal) {
	t.Helper()
	users := []events.User{{Tenant: "main", Principal: "operator", Role: events.RoleOperator, PublicKey: newPublicKey(t)}}
	holders := []events.Actor{}
	for _, p := range producers {
		users = append(users, events.User{Tenant: "main", Principal: p, Role: events.RoleProducer, PublicKey: newPublicKey(t)})
		holders = append(holders, events.ActorOf("main", p))
	}
	contract, err := operation.Compile("charge.yaml", []byte(strings.ReplaceAll(ChargeContract, "URL", url)))
	Must(t, err)
	for _, c := range []aggregate.Command{
		aggregate.OpenLedger{LedgerID: "01LEDGER", Writer: NewIncarnation(), Node: "test", Program: "test", Fingerprint: events.ZeroDigest},
		aggregate.ChangeAccess{Users: users},
		aggregate.ChangePolicy{Text: policy.Default},
		aggregate.RegisterOperation{Contract: contract},
	} {
		MustDo(t, l, events.SystemActor, c)
	}
	at, _ := l.Now()
	MustDo(t, l, Operator.Actor(), aggregate.OpenTask{Caller: Operator, ExpiresAt: at.Add(24 * time.Hour),
		Request: wire.TaskOpenRequest{TaskID: "shop", Budgets: events.Amounts{"usd_cents": 1_000_000, "effects": 1_000_000}, Holders: holders}})
}

func newPublicKey(t testing.TB) string {
	t.Helper()
	key, err := nkeys.CreateUser()
	Must(t, err)
	pub, err := key.PublicKey()
	Must(t, err)
	return pub
}

// NewPrepareCommand converts a prepare request into the corresponding ledger command.
func NewPrepareCommand(t testing.TB, c aggregate.Caller, r wire.PrepareRequest, admit bool) aggregate.Prepare {
	t.Helper()
	payload, err := operation.ParsePayload(r.Payload)
	Must(t, err)
	return aggregate.Prepare{Caller: c, Request: r, RequestSHA256: r.Digest(), Payload: payload, Admit: admit}
}
