package beside

import (
	context "context"
	jetstream "github.com/nats-io/nats.go/jetstream"
	slog "log/slog"
	time "time"
)

func APIPrefix(o jetstream.JetStreamOptions) string { panic(0) }

const AsItIs = -1

func AtLeader(ctx context.Context, js jetstream.JetStream, stream string, r Request) (*jetstream.RawStreamMsg, error) {
	panic(0)
}
func Attach(ctx context.Context, js jetstream.JetStream, want jetstream.StreamConfig, log *slog.Logger) *Availability {
	panic(0)
}

type Availability struct {
	_ []int
}

func (*Availability) Off() string { panic(0) }

var ErrAway error

func Find(ctx context.Context, js jetstream.JetStream, stream string, replicas int, r Request) (*jetstream.RawStreamMsg, error) {
	panic(0)
}

type Gate = Availability

const Interval time.Duration = 1000000000
const Looks = 12

func Open(ctx context.Context, js jetstream.JetStream, want jetstream.StreamConfig, log *slog.Logger) (jetstream.Stream, error) {
	panic(0)
}

type Request struct {
	Seq     uint64 `json:"seq,omitzero"`
	NextFor string `json:"next_by_subj,omitzero"`
	LastFor string `json:"last_by_subj,omitzero"`
}
