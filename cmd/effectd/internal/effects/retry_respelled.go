package effects

import (
	"context"
	"fmt"

	"github.com/effectd/effectd/aggregate/spelling"
	"github.com/effectd/effectd/cmd/effectd/internal/paging"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// checkSpellings skips each ended step that may repeat another. With Again, such a step only gets a warning.
func (c *RetryCmd) checkSpellings(ctx context.Context, l *client.Client, b backlog) error {
	ended := b.open().where(func(s *backlogStep) bool { return s.hasEnded })
	if len(ended) == 0 {
		return nil
	}
	operations, err := l.Operations(ctx)
	if err != nil {
		return err
	}
	steps := make([]spelling.Step, len(ended))
	for i, s := range ended {
		steps[i] = s.spelling
	}
	reasons, err := spelling.FindRepeats(steps, operations.Items, func(name events.OperationName, visit func(*wire.Effect)) error {
		return paging.EachEffect(ctx, l, wire.ListRequest{Operation: name}, visit)
	})
	if err != nil {
		return err
	}
	for i, s := range ended {
		s.respelling = reasons[i]
		if s.respelling != "" && !c.Again {
			s.skip(fmt.Sprintf("%s; if the two are different work, run: %s; otherwise close it permanently: %s",
				s.respelling, c.suggestAgain(s), hint.New("revoke", "%s", s.EffectID)))
		}
	}
	return nil
}

func (c *RetryCmd) suggestAgain(s *backlogStep) hint.Command {
	command := hint.New("retry", "%s --again", s.EffectID)
	needsReplace := s.verdict.Remedy(wire.EffectRetry, false) == nil && s.verdict.Remedy(wire.EffectRetry, true) != nil
	if c.Replace || needsReplace {
		command = command.With("--replace")
	}
	if c.ToTask != "" {
		command = command.With("--to-task %s", c.ToTask)
	}
	return command
}
