package effects

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A pauseSelector holds the flags that select which effects to pause. Its fields are pointers so
// that an omitted flag, which selects the whole tenant, can be distinguished from an empty value.
// An empty value, which might come from an unset shell variable, is rejected.
type pauseSelector struct {
	Operation *string `short:"o" xor:"scope" placeholder:"NAME" help:"Apply only to this operation (default: the whole tenant)."`
	Task      *string `short:"t" xor:"scope" placeholder:"TASK" help:"Apply only to this task and its descendants."`
	Principal *string `xor:"scope" placeholder:"USER" help:"Apply only to this producer."`
}

func (sel *pauseSelector) scope() (s wire.PauseScope, err error) {
	switch {
	case sel.Operation != nil:
		s.Operation = events.OperationName(*sel.Operation)
	case sel.Task != nil:
		s.TaskID = events.TaskID(*sel.Task)
	case sel.Principal != nil:
		s.Principal = events.Principal(*sel.Principal)
	default:
		return s, nil
	}
	if s == (wire.PauseScope{}) {
		return s, clierr.Usage("the value of --operation, --task or --principal is empty", "specify a name, or omit the flag to select the whole tenant")
	}
	return s, nil
}

// A pauseFunc sends a pause or resume request.
type pauseFunc func(*client.Client, context.Context, wire.PauseRequest) (wire.PauseReply, error)

// sendPauseRequest sends a pause or resume request, and then prints the pauses that are still in
// effect. The result is labeled with the `done` string, or with the `unchanged` string if the
// request did not change anything.
func (sel *pauseSelector) sendPauseRequest(e *cli.Env, t *cli.Target, send pauseFunc, reason, done, unchanged string) error {
	scope, err := sel.scope()
	if err != nil {
		return err
	}
	return t.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		r, err := send(l, ctx, wire.PauseRequest{PauseScope: scope, Reason: reason})
		if err != nil {
			return cli.MarkOutcomeUnknown(err)
		}
		if r.Repeat {
			done = unchanged
		}
		e.Show(r, func(p *cli.Page) {
			p.Field(done, scope.Describe())
			view.PrintPauses(p, "in force", r.Pauses, e.Now())
			p.Field("as of", "position "+r.Position.String())
		})
		return nil
	})
}

// PauseCmd pauses the selected effects, so that new requests are not accepted and nothing is sent.
type PauseCmd struct {
	cli.Target
	pauseSelector
	Reason string `required:"" placeholder:"TEXT" help:"Reason for the pause, recorded in the log and shown to producers."`
}

// Run implements the command.
func (c *PauseCmd) Run(e *cli.Env) error {
	err := c.sendPauseRequest(e, &c.Target, (*client.Client).Pause, c.Reason, "paused", "already paused")
	if err == nil && !e.JSON {
		queued := cli.QueuedRequestHint
		if c.Operation != nil || c.Task != nil {
			queued = "a queued request can be corrected or revoked only with keep_trying"
		}
		e.Note("note: a resume sends the waiting effects as they are; before that, their producers can correct them with --replace, "+
			"and an operator can revoke them; %s", queued)
	}
	return err
}

// ResumeCmd lifts the pause that was created with the same selector flags.
type ResumeCmd struct {
	cli.Target
	pauseSelector
	Reason string `placeholder:"TEXT" help:"Reason for resuming, recorded in the log."`
	cli.YesFlag
}

// Run implements the command.
func (c *ResumeCmd) Run(e *cli.Env) error {
	resume := func(l *client.Client, ctx context.Context, r wire.PauseRequest) (wire.PauseReply, error) {
		if err := c.warnOfOutdatedWork(e, l, r.PauseScope); err != nil {
			return wire.PauseReply{}, err
		}
		return ResumeAfterQueue(ctx, l.Resume, r, func() { e.Note("waiting for the node to read the corrections in the request queue") })
	}
	return c.sendPauseRequest(e, &c.Target, resume, c.Reason, "resumed", "no pause to lift")
}

// warnOfOutdatedWork comes before the resume, because the work can be sent immediately afterward.
func (c *ResumeCmd) warnOfOutdatedWork(e *cli.Env, l *client.Client, scope wire.PauseScope) error {
	var names []events.OperationName
	for _, o := range cli.ListOperations(e.Ctx, l) {
		names = append(names, o.Name)
	}
	if _, name, hasTenant := strings.Cut(string(scope.Principal), "/"); hasTenant {
		scope.Principal = events.Principal(name)
	}
	warnings := words.ResumeWarnings(scope, slices.Compact(names), func(r wire.ListRequest) *wire.Effect { return firstEffect(e.Ctx, l, r) })
	if len(warnings) == 0 {
		return nil
	}
	e.NoteEach("warning: %s", warnings)
	return c.Ask(e, "Resume now?", func(*cli.Page) {})
}

// firstEffect returns the newest effect that matches r, or nil. An error must not prevent a resume, because
// older log formats refuse the filter.
func firstEffect(ctx context.Context, l *client.Client, r wire.ListRequest) *wire.Effect {
	for r.Limit = 1; ; {
		list, err := l.List(ctx, r)
		if len(list.Items) > 0 {
			return &list.Items[0]
		}
		r.Cursor = list.Cursor
		if err != nil || r.Cursor == "" {
			return nil
		}
	}
}

// resumePatience is how long `resume` lets the node read the request queue.
const resumePatience = 5 * time.Minute

// ResumeAfterQueue repeats a resume while the node is still reading the request queue. Each request
// continues where the last one ended. It calls onWait before the first repeat.
func ResumeAfterQueue(ctx context.Context, resume func(context.Context, wire.PauseRequest) (wire.PauseReply, error), r wire.PauseRequest, onWait func()) (wire.PauseReply, error) {
	waiting, cancel := context.WithTimeout(ctx, resumePatience)
	defer cancel()
	for announce := sync.OnceFunc(onWait); ; {
		reply, err := resume(ctx, r)
		refusal, isRefusal := errors.AsType[*wire.Error](err)
		if !isRefusal || refusal.Code != wire.LedgerUnavailable || refusal.RetryAfterMS == 0 {
			return reply, err
		}
		announce()
		if !wait.For(waiting, time.Duration(refusal.RetryAfterMS)*time.Millisecond) {
			return reply, clierr.Hint(err, "run the same command again, which continues where the node stopped reading")
		}
	}
}
