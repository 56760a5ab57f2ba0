package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"log/slog"
	"os"
	"reflect"
	"time"
	"unicode/utf8"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// defaultOnceWait is the default of [WithWait].
const defaultOnceWait = 30 * time.Second

// A OnceOption configures one call of [Once].
type OnceOption func(*onceCall)

// WithClient makes [Once] use c, instead of finding a node through the environment.
func WithClient(c *Client) OnceOption { return func(o *onceCall) { o.client = c } }

// WithTask selects the task that is charged. The default is $EFFECTD_TASK, or else "default".
func WithTask(task string) OnceOption {
	return func(o *onceCall) { o.request.TaskID = events.TaskID(task) }
}

// WithWait limits the wait for an approval, for a call that is running elsewhere, and for the delay
// between attempts. The default is 30 seconds.
func WithWait(d time.Duration) OnceOption { return func(o *onceCall) { o.wait = d } }

// WithCheck makes [Once] call check if an earlier call has left the outcome unknown. If check finds
// the action at the service, the effect is settled as succeeded, and Once returns the value. The
// operation must have `reconcile: {by_caller: true}`.
//
// Returning false proves nothing. If check returns [ErrNotFound] instead, and the operation also has
// `not_found_is_conclusive` and a positive `settling_window` that has passed, Once calls its
// function again.
func WithCheck[T any](check func(context.Context) (value T, found bool, err error)) OnceOption {
	return func(o *onceCall) { o.check = check }
}

// WithNotConnected makes [Once] free the key, and return [ErrNotConnected], if the function fails to
// connect. By listing `NotConnected`, you state that the function makes one request. Load data before
// it, and notify after it.
//
// Make that request with net/http and the function's context, and wrap its error with %w. Once must have
// observed the failure, in a lookup, a dial, the first TLS handshake or a proxy's CONNECT.
//
// Any other connection that Once sees leaves the outcome unknown, but that is only a safety net. A request
// without the context is seen only if net/http has opened a connection for it, which is still open. To find
// those, Once runs the function under a label of runtime/pprof.
func WithNotConnected() OnceOption { return func(o *onceCall) { o.acceptsNotConnected = true } }

// WithLogger selects the logger for warnings. The default is [slog.Default].
func WithLogger(l *slog.Logger) OnceOption { return func(o *onceCall) { o.logger = l } }

// WithSnapshot makes [Once] copy the effect in the ledger's last reply, if there is one, into e.
func WithSnapshot(e *wire.Effect) OnceOption { return func(o *onceCall) { o.snapshot = e } }

// A onceCall holds the state of one call of [Once].
type onceCall struct {
	client   *Client
	request  wire.BeginRequest
	wait     time.Duration
	check    any // the argument of WithCheck
	logger   *slog.Logger
	snapshot *wire.Effect

	acceptsNotConnected bool
	payload             any            // as the caller passed it
	nodeWait            *time.Duration // $EFFECTD_NODE_WAIT, or nil

	node   *discoveredNode // nil if the call was given its client
	effect *wire.Effect    // the effect in the most recent reply
}

// Once calls do at most once for the operation `name` and the key, in all processes that share the
// ledger, and returns the stored value to every repeat. The payload must encode as a JSON object, or
// be nil. If there is no value to return, use struct{} for T.
//
// Without [WithClient], Once connects to $EFFECTD_URL with $EFFECTD_TOKEN, or to the node of
// $EFFECTD_DATA or of the nearest directory effectd-data, which `effectd dev` creates.
// $EFFECTD_NODE_WAIT, a duration, sets how long it waits for a missing node.
//
// The function runs in the caller's goroutine. Its error, panic or [runtime.Goexit] passes through,
// and leaves the outcome unknown. Only an error that wraps [ErrNothingDone] or [ErrDeclined] lets a
// later call try again, unless it also wraps a timeout, a lost connection or another sign that the
// service may have acted. See also [WithNotConnected]. The function must pass its context to its
// requests, to [IdempotencyKey] and to nested calls.
//
// A nil error is a success, unless the value is, wraps or contains an HTTP response that is not 2xx.
// Once then returns the value with [ErrOutcomeUnknown].
//
// If the function was not called, the error is a [*OnceError]. If the outcome cannot be reported
// within 30 seconds, Once logs a warning and still returns the function's result. A done context
// does not shorten those seconds, because an unreported claim needs an operator.
func Once[T any](ctx context.Context, name, key string, payload any, do func(context.Context) (T, error), options ...OnceOption) (T, error) {
	var zero T
	o := newOnceCall(name, key, options)
	check, isSameType := o.check.(checkFunc[T])
	switch t := reflect.TypeFor[T](); {
	case do == nil:
		return zero, o.newError(newArgumentError("do", "must not be nil"))
	case isLazy(t.Kind()):
		return zero, o.newError(newArgumentError("do", "must finish its work before it returns, so it cannot return "+t.String()))
	case o.check != nil && !isSameType:
		return zero, o.newError(newArgumentError("check", "must return "+t.String()+", as the function does"))
	}
	if err := o.prepare(ctx, payload); err != nil {
		return zero, o.newError(err)
	}
	return run(ctx, o, do, check)
}

// run begins a prepared call, and acts on the ledger's decision. check may be nil.
func run[T any](ctx context.Context, o *onceCall, do func(context.Context) (T, error), check checkFunc[T]) (T, error) {
	var zero T
	if err := o.beginAcrossZones(ctx); err != nil {
		return zero, o.newError(err)
	}
	switch e := o.effect; {
	case e.Granted:
		return perform(ctx, o, do)
	case isDone(e):
		value, err := decodeResult[T](e.Result)
		return value, o.newError(err)
	case e.State != wire.StateUnknown, check == nil:
		return zero, o.newError(newUnknownError(e))
	}
	value, isAbsent, err := settleByCheck(ctx, o, check)
	if isAbsent {
		return run(ctx, o, do, nil)
	}
	return value, o.newError(err)
}

func newOnceCall(name, key string, options []OnceOption) *onceCall {
	var secret [32]byte
	_, _ = rand.Read(secret[:]) // never fails
	o := &onceCall{wait: defaultOnceWait, request: wire.BeginRequest{Operation: events.OperationName(name), Key: key, Claim: hex.EncodeToString(secret[:])}}
	for _, option := range options {
		option(o)
	}
	o.request.TaskID = cmp.Or(o.request.TaskID, events.TaskID(os.Getenv("EFFECTD_TASK")), wire.DefaultTask)
	return o
}

// prepare validates the call, encodes its payload and selects its client. It sends nothing.
func (o *onceCall) prepare(ctx context.Context, payload any) (err error) {
	r := &o.request
	if len(r.Key) > wire.MaxKey {
		return newArgumentError("key", fmt.Sprintf("must not be longer than %d bytes", wire.MaxKey))
	}
	if refusal := cmp.Or(wire.CheckToken("name", r.Operation), wire.CheckID("key", r.Key), wire.CheckID("task", r.TaskID)); refusal != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, refusal)
	}
	if o.nodeWait, err = readNodeWait(); err != nil {
		return err
	}
	o.payload = payload
	if r.Payload, err = marshalPayload(payload); err != nil {
		return err
	}
	if string(r.Payload) == "null" {
		r.Payload = events.Raw("{}")
	}
	switch {
	case r.Payload[0] != '{':
		return newArgumentError("payload", "must encode as a JSON object; use a struct or a map")
	case !utf8.ValidString(r.Key):
		return newArgumentError("key", "must be valid UTF-8")
	case o.wait < 0:
		return newArgumentError("wait", "must not be negative")
	case scopeOf(ctx).isInside(r):
		return fmt.Errorf("%w: the function has called itself with its own key", ErrInProgress)
	case o.client == nil:
		return o.awaitDiscovery(ctx)
	}
	return nil
}

// discover selects the client that the environment names.
func (o *onceCall) discover() (err error) {
	if o.node, err = discovered.get(); err != nil {
		return err
	}
	o.client = o.node.client
	if o.node.from.isImplicit() && isTestBinary() && !o.node.hasWarned.Swap(true) {
		o.warn("this test uses the project's own ledger, so the application will get the results that the test records; " +
			"run effectd dev --temporary and set EFFECTD_URL and EFFECTD_TOKEN, or pass WithClient")
	}
	return nil
}

func (o *onceCall) warn(format string, args ...any) {
	cmp.Or(o.logger, slog.Default()).Warn("effectd: "+fmt.Sprintf(format, args...), "operation", o.request.Operation, "key", o.request.Key)
}
