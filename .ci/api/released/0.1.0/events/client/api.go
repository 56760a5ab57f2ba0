package client

import (
	context "context"
	events "github.com/effectd/effectd/events"
	wire "github.com/effectd/effectd/events/wire"
	nats "github.com/nats-io/nats.go"
	time "time"
)

func Call[Req, Reply any](ctx context.Context, c *Client, verb wire.Verb, req Req) (Reply, error) {
	panic(0)
}

type Client struct {
	_ []int
}

func (*Client) Conn() *nats.Conn { panic(0) }
func (*Client) Close()           { panic(0) }
func (*Client) Execute(ctx context.Context, o events.OperationName, do func(context.Context, wire.ExecRequest) wire.ExecReply) error {
	panic(0)
}
func (*Client) Queue(ctx context.Context, r wire.SubmitRequest) (wire.Queued, error)      { panic(0) }
func (*Client) TaskOpen(ctx context.Context, r wire.TaskOpenRequest) (wire.Task, error)   { panic(0) }
func (*Client) TaskClose(ctx context.Context, r wire.TaskCloseRequest) (wire.Task, error) { panic(0) }
func (*Client) TaskGet(ctx context.Context, r wire.TaskGetRequest) (wire.Task, error)     { panic(0) }
func (*Client) TaskList(ctx context.Context, r wire.TaskListRequest) (wire.List[wire.Task], error) {
	panic(0)
}
func (*Client) Prepare(ctx context.Context, r wire.PrepareRequest) (wire.Effect, error) { panic(0) }
func (*Client) Admit(ctx context.Context, r wire.AdmitRequest) (wire.Effect, error)     { panic(0) }
func (*Client) Submit(ctx context.Context, r wire.SubmitRequest) (wire.Effect, error)   { panic(0) }
func (*Client) Denials(ctx context.Context, r wire.DenialListRequest) (wire.List[wire.Denial], error) {
	panic(0)
}
func (*Client) Get(ctx context.Context, r wire.GetRequest) (wire.Effect, error) { panic(0) }
func (*Client) List(ctx context.Context, r wire.ListRequest) (wire.List[wire.Effect], error) {
	panic(0)
}
func (*Client) Withdraw(ctx context.Context, r wire.EffectReasonRequest) (wire.Effect, error) {
	panic(0)
}
func (*Client) Pending(ctx context.Context, r wire.PendingRequest) (wire.PendingList, error) {
	panic(0)
}
func (*Client) Approve(ctx context.Context, r wire.ApprovalRequest) (wire.Effect, error)    { panic(0) }
func (*Client) Deny(ctx context.Context, r wire.ApprovalRequest) (wire.Effect, error)       { panic(0) }
func (*Client) Revoke(ctx context.Context, r wire.EffectReasonRequest) (wire.Effect, error) { panic(0) }
func (*Client) Reconcile(ctx context.Context, r wire.ReconcileRequest) (wire.Effect, error) { panic(0) }
func (*Client) Settle(ctx context.Context, r wire.SettleRequest) (wire.Effect, error)       { panic(0) }
func (*Client) Acknowledge(ctx context.Context, r wire.EffectReasonRequest) (wire.Effect, error) {
	panic(0)
}
func (*Client) Usage(ctx context.Context) (wire.UsageReply, error)                         { panic(0) }
func (*Client) Shred(ctx context.Context, r wire.EffectReasonRequest) (wire.Effect, error) { panic(0) }
func (*Client) RunCancel(ctx context.Context, r wire.RunRequest) (wire.Run, error)         { panic(0) }
func (*Client) RunFinish(ctx context.Context, r wire.RunRequest) (wire.Run, error)         { panic(0) }
func (*Client) RunGet(ctx context.Context, r wire.RunRequest) (wire.Run, error)            { panic(0) }
func (*Client) Operations(ctx context.Context) (wire.List[wire.Operation], error)          { panic(0) }
func (*Client) Inclusion(ctx context.Context, r wire.InclusionRequest) (wire.Inclusion, error) {
	panic(0)
}
func (*Client) Consistency(ctx context.Context, r wire.ConsistencyRequest) (wire.Consistency, error) {
	panic(0)
}
func (*Client) Status(ctx context.Context) (wire.Status, error)         { panic(0) }
func Connect(try func() (*nats.Conn, error)) (nc *nats.Conn, err error) { panic(0) }
func Dial(url string, seedFile string, t events.Tenant, p events.Principal, opts ...nats.Option) (*Client, error) {
	panic(0)
}

var ErrDenied error
var ErrNoAnswer error
var ErrNoIntake error
var ErrUnreachable error

const Patience time.Duration = 30000000000
