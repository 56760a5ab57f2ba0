package endpoint

import (
	context "context"
	events "github.com/effectd/effectd/events"
	wire "github.com/effectd/effectd/events/wire"
	nats "github.com/nats-io/nats.go"
	slog "log/slog"
)

type Caller struct {
	Tenant    events.Tenant
	Principal events.Principal
}

func Decoded[C ~struct {
	Tenant    events.Tenant
	Principal events.Principal
}, Q any](serve func(context.Context, C, Q) (any, *wire.Error)) Serve {
	panic(0)
}
func EncodeRefusal(refusal *wire.Error) []byte             { panic(0) }
func EncodeReply(buffer []byte, reply any) ([]byte, error) { panic(0) }

const MaxInFlight = 8192

func New(ctx context.Context, conn *nats.Conn, version string, log *slog.Logger) (*Service, error) {
	panic(0)
}
func ReplyTooLarge() *wire.Error { panic(0) }

type Request struct {
	Caller
	Verb    wire.Verb
	Subject string
	Body    []byte
	Header  nats.Header
	TokenID string
}

type Serve func(ctx context.Context, r Request) (any, *wire.Error)

type Service struct {
	_ []int
}

func (*Service) Share(with Shared)                                         { panic(0) }
func (*Service) Add(verb wire.Verb, serve Serve) error                     { panic(0) }
func (*Service) Listen(name wire.Verb, subjects string, serve Serve) error { panic(0) }
func (*Service) Ask(serve Serve, r Request) (any, *wire.Error)             { panic(0) }
func (*Service) Stop() error                                               { panic(0) }

type Shared interface {
	Answered(reply string)
	Hear(reply string, verb wire.Verb, act func(*wire.Error))
}

func TokenID(ctx context.Context) string { panic(0) }
