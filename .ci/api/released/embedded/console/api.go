package console

import (
	context "context"
	aggregate "github.com/effectd/effectd/aggregate"
	policy "github.com/effectd/effectd/aggregate/policy"
	words "github.com/effectd/effectd/aggregate/words"
	monitor "github.com/effectd/effectd/embedded/internal/monitor"
	sso "github.com/effectd/effectd/embedded/internal/sso"
	events "github.com/effectd/effectd/events"
	wire "github.com/effectd/effectd/events/wire"
	endpoint "github.com/effectd/effectd/events/wire/endpoint"
	slog "log/slog"
	http "net/http"
	time "time"
)

func ApprovalPath(id events.EffectID) string { panic(0) }

type Config struct {
	Node        Node
	Hosts       []string
	Public      string
	Units       words.Units
	Logger      *slog.Logger
	Now         func() time.Time
	SessionFile string
	Provider    *sso.Provider
	LocalToken  string
}

type Console struct {
	_ []int
}

func (*Console) Close()                                           { panic(0) }
func (*Console) ServeHTTP(w http.ResponseWriter, r *http.Request) { panic(0) }

type Health struct {
	Node     string
	Standby  bool
	Lacks    []string
	Warnings []string
	Failing  []monitor.Failure
	Dropped  *aggregate.DroppedSteps
}

type Invited struct {
	User       events.Actor
	Role       events.Role
	By         string
	SignInOnly bool
}

func IsShowingApprovals(ctx context.Context, c *http.Client, consoleURL string) bool { panic(0) }
func Link(ctx context.Context, c *http.Client, console string, user events.Actor, sign func(text string) (policy.Signed, error)) (string, error) {
	panic(0)
}
func LocalLink(ctx context.Context, c *http.Client, console string, token string, user events.Actor, sign func(text string) (policy.Signed, error)) (string, error) {
	panic(0)
}
func New(c Config) (*Console, error) { panic(0) }

type Node interface {
	Ask(endpoint.Request) (any, *wire.Error)
	Await(ctx context.Context, seq uint64) error
	Fresh(ctx context.Context)
	Health(aggregate.Caller) Health
	IsTrusted() bool
	Now() events.Instant
	Read(ctx context.Context, from uint64, most int) ([]events.Stored, error)
	State() *aggregate.State
	Survey(context.Context, aggregate.Caller, wire.ListRequest, func(*wire.Effect)) (bool, *wire.Error)
	TaskHistory(ctx context.Context, c aggregate.Caller, id events.TaskID, until events.Position, most int) ([]*events.Event, *wire.Error)
	registrar
}

type registrar interface {
	Invited(secret string) (Invited, bool)
	PinAccount(ctx context.Context, email string, a events.Account) error
	Register(ctx context.Context, secret string, p events.Passkey) error
}
