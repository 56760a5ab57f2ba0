package dispatcher

import (
	"context"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/execcall"
	"github.com/effectd/effectd/dispatcher/internal/orphan"
	"github.com/effectd/effectd/events"
)

// Exec is the adapter that runs a contract's pinned program (see package execcall). It passes the
// payload on standard input, and classifies the exit code and output with the contract's rules.
type Exec struct {
	Now func() time.Time
	// Owner identifies the node that runs the programs. It must contain only letters and digits,
	// and two processes must not use the same Owner at the same time.
	Owner string
}

// EndLeft kills any programs left running by an earlier process with the same owner, provided that
// the operating system still tracks them.
func (x Exec) EndLeft() { execcall.EndLeft(x.Owner) }

// Render implements [Adapter].
func (x Exec) Render(s Send) (Shot, error) {
	program := s.Contract.Exec
	if program == nil {
		return nil, operation.ErrUnsupported
	}
	secrets, err := s.Contract.ExecEnv(s.Secret)
	if err != nil {
		return nil, err
	}
	call := execcall.Call{Argv: program.Argv, SHA256: program.SHA256, Stdin: s.Payload.Raw()}
	var began time.Time
	awaitEnd := func(ctx context.Context, deadline time.Time, evidence *events.Evidence) {
		x.awaitClosedSockets(ctx, began, deadline, evidence)
	}
	return exchangeShot{send: s, awaitEnd: awaitEnd, roundTrip: func(ctx context.Context, deadline time.Time) Exchange {
		began = x.Now()
		call := call
		call.Env = append(programEnv(s, deadline), secrets...)
		exchange := x.run(ctx, call, deadline)
		if r := exchange.Answer; r != nil && len(secrets) > 0 && r.StderrCut {
			r.Headers["stderr"] = trimLeadingSecretFragment(r.Headers["stderr"], s.Contract.Hold(s.Secret))
		}
		return exchange
	}}, call.Validate()
}

func (x Exec) run(ctx context.Context, call execcall.Call, deadline time.Time) Exchange {
	a := execcall.Do(ctx, call, execcall.Options{Deadline: deadline, Now: x.Now, Shutdown: ErrShutdown, Owner: x.Owner})
	evidence := events.Evidence{Source: "adapter", At: events.InstantOf(x.Now()), Status: int64(a.Code), Detail: a.Detail}
	if a.Held != "" {
		evidence.Cleanup = &events.Cleanup{By: a.Held, Killed: a.Killed, Over: a.Over}
	}
	switch a.Sent {
	case execcall.NotSent:
		return unsentExchange(evidence)
	case execcall.Answered:
		completed := completedExchange(evidence, int64(a.Code), map[string]string{"stderr": string(a.Stderr)}, a.Stdout)
		completed.Answer.StderrCut = a.StderrCut
		return completed
	}
	lost := unknownExchange(a.Reason, evidence)
	if a.Partial != nil {
		lost.Partial = &operation.Response{Body: a.Partial}
	}
	return lost
}

// orphanGrace is the least time that [Exec.awaitClosedSockets] allows. Tests change it.
var orphanGrace = 2 * time.Second

// awaitClosedSockets waits while the kernel can deliver a request that the program has abandoned. If that
// outlasts the deadline, the send is not over, so that no absence counts.
func (x Exec) awaitClosedSockets(ctx context.Context, began, deadline time.Time, evidence *events.Evidence) {
	if evidence.Cleanup == nil || !evidence.Cleanup.Over {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if err := orphan.Await(ctx, orphanGrace, func() time.Duration { return x.Now().Sub(began) }); err != nil {
		evidence.Cleanup.Over = false
		evidence.Detail = strings.TrimSuffix(err.Error()+"; "+evidence.Detail, "; ")
	}
}

// trimLeadingSecretFragment removes any fragment of a secret from the start of text. Such a
// fragment can remain when the beginning of a program's output is cut off in the middle of a
// secret. Scrubbing would miss it, because scrubbing recognizes only complete secrets.
func trimLeadingSecretFragment(text string, secrets operation.Held) string {
	longest := 0
	for _, secret := range secrets {
		for i := range len(secret) {
			if strings.HasPrefix(text, secret[i:]) {
				longest = max(longest, len(secret)-i)
			}
		}
	}
	return text[longest:]
}

// programEnv returns the environment variables that are set for every program that the adapter
// runs.
func programEnv(s Send, deadline time.Time) []string {
	return []string{
		"PATH=/usr/local/bin:/usr/bin:/bin",
		"LANG=C.UTF-8",
		"EFFECTD_EFFECT_ID=" + string(s.sentEffectID()),
		"EFFECTD_IDEMPOTENCY_KEY=" + string(s.IdempotencyKey),
		"EFFECTD_OPERATION=" + string(s.Binding.Operation),
		"EFFECTD_TENANT=" + string(s.Context.Tenant),
		"EFFECTD_DEADLINE=" + events.InstantOf(deadline).String(),
	}
}
