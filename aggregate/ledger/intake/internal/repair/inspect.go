package repair

import (
	"context"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// A State describes the queue's stream and its copy.
type State struct{ IsMissing, IsInService, HasCopy, IsCopyComplete bool }

// Inspect looks up both streams.
func Inspect(ctx context.Context, js jetstream.JetStream) (State, error) {
	queue, err := lookUp(ctx, js, wire.RequestStream)
	if err != nil {
		return State{}, err
	}
	s := State{IsMissing: queue == nil, IsInService: isInService(queue)}
	if js.Conn().ConnectedClusterName() == "" {
		return s, nil
	}
	saved, err := lookUpCopy(ctx, js)
	if saved != nil {
		s.HasCopy, s.IsCopyComplete = true, saved.stored == saved.Content.Count
	}
	return s, err
}
