package client

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/effectd/effectd/events/wire"
)

// Reasons for which [Once] neither calls its function nor returns a value.
var (
	// ErrAlreadyDone means that the action has happened, but its value is not available.
	ErrAlreadyDone = errors.New("already done")
	// ErrInProgress means that another call is running, or that the next attempt is delayed.
	ErrInProgress = errors.New("in progress")
	// ErrOutcomeUnknown means that an earlier call may have performed the action.
	ErrOutcomeUnknown = errors.New("the outcome is unknown")
	// ErrMismatch means that the key belongs to a call with another payload.
	ErrMismatch = errors.New("the key was used with other arguments")
	// ErrNeedsApproval means that the effect is waiting for an approver.
	ErrNeedsApproval = errors.New("needs approval")
	// ErrTryLater is matched in addition by every error for which the same call may succeed later:
	// [ErrInProgress], [ErrNeedsApproval], [ErrUnreachable], [ErrNotConnected], a pause, a limit that
	// frees up in time, and an [ErrOutcomeUnknown] whose check came too early.
	ErrTryLater = errors.New("try again later with the same key")
)

// ErrNotConnected means that the function of [Once] has failed to connect, and may run again. The
// error also wraps the function's own, and [ErrTryLater]. See [WithNotConnected].
var ErrNotConnected = errors.New("not connected")

// A OnceError explains why [Once] did not call its function.
type OnceError struct {
	Name, Key string
	// Effect is the effect in the ledger's last reply, or nil if there was none.
	Effect *wire.Effect
	// Err matches [ErrAlreadyDone], [ErrInProgress], [ErrOutcomeUnknown], [ErrMismatch],
	// [ErrNeedsApproval], an error that [Client.Do] lists, or the context's error. Any other
	// refusal is a [*wire.Error]. A key that the owner has listed as already sent gives an error
	// that is both a refusal and [ErrAlreadyDone].
	Err error
}

func (e *OnceError) Error() string { return fmt.Sprintf("%s %q: %v", e.Name, e.Key, e.Err) }
func (e *OnceError) Unwrap() error { return e.Err }

// Is reports whether the target is [ErrTryLater], and the cause of e is temporary.
func (e *OnceError) Is(target error) bool { return target == ErrTryLater && canSucceedLater(e.Err) }

func canSucceedLater(err error) bool {
	switch {
	case errors.Is(err, ErrDenied), errors.Is(err, errClosed):
		return false
	case errors.Is(err, ErrInProgress), errors.Is(err, ErrNeedsApproval), errors.Is(err, ErrUnreachable):
		return true
	}
	refusal, isRefusal := errors.AsType[*wire.Error](err)
	if !isRefusal {
		return false
	}
	return isOverloadOrOutage(refusal.Code) || refusal.RetryAfterMS > 0
}

func isOverloadOrOutage(code wire.Code) bool {
	return code.Status() == http.StatusServiceUnavailable || code.Status() == http.StatusTooManyRequests
}

// newError wraps err in a [OnceError], unless it is nil.
func (o *onceCall) newError(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, ErrOutcomeUnknown) && o.effect.State == wire.StateUnknown && !o.acceptsNotConnected {
		//nolint:staticcheck // it ends with the manual's own sentence
		err = fmt.Errorf("%w; if the function failed to connect, WithNotConnected can free the keys of future calls. "+
			"By listing `NotConnected`, you state that the function makes one request. Load data before it, and notify after it.", err)
	}
	return &OnceError{Name: string(o.request.Operation), Key: o.request.Key, Effect: o.effect, Err: err}
}

func newArgumentError(parameter, message string) error {
	return fmt.Errorf("%w: %w", ErrInvalid, wire.FieldError(wire.InvalidRequest, parameter, message))
}

func newUnknownError(e *wire.Effect) error {
	text, command := addReasons("the action may have happened", e), "get "+e.EffectID
	if warning := e.RunningWarning(); warning != "" {
		text += "; " + warning
	}
	if e.State == wire.StateUnknown {
		command = "settle " + e.EffectID + " --outcome OUTCOME --source TEXT --reference TEXT"
	}
	return fmt.Errorf("%w: %s; do not use another key; ask an operator to check the service's records (effectd %s)", ErrOutcomeUnknown, text, command)
}

// newAlreadySentError returns the error for a key that the owner has listed. refusal may be nil.
func newAlreadySentError(e *wire.Effect, refusal *wire.Error) error {
	code := wire.DuplicateEffect
	if refusal != nil {
		code = refusal.Code
	}
	return fmt.Errorf("%w, but no value is available: %w", ErrAlreadyDone, &wire.Error{Code: code, Effect: e,
		Message: "the ledger's owner has recorded this key as already sent; the service's records have the outcome; do not use another key"})
}

// newWaitError returns the error for an effect that is still open when the wait ends.
func newWaitError(e *wire.Effect) error {
	next := ErrTryLater.Error()
	switch {
	case e.State == wire.StateDispatched:
		return fmt.Errorf("%w: another call has claimed effect %s, and has not reported its result; %s; without a result, the outcome is unknown after %s; %s",
			ErrInProgress, e.EffectID, cmp.Or(e.RunningWarning(), "its function may still be running"), e.Deadline, next)
	case e.Alive:
		return fmt.Errorf("%w: an earlier call may still be responding (effect %s); %s; %s",
			ErrInProgress, e.EffectID, cmp.Or(e.RunningWarning(), "its function may still be running"), next)
	case e.State == wire.StatePrepared && e.ApprovalURL != "":
		return fmt.Errorf("%w at %s (effectd approve %s); %s", ErrNeedsApproval, e.ApprovalURL, e.EffectID, next)
	case e.State == wire.StatePrepared:
		return fmt.Errorf("%w (effectd approve %s); %s", ErrNeedsApproval, e.EffectID, next)
	}
	if e.HeldDetail != "" {
		next += "; " + e.HeldDetail
	}
	if e.HeldUntil != 0 {
		return fmt.Errorf("%w: the next attempt is delayed until %s; %s", ErrInProgress, e.HeldUntil, next)
	}
	return fmt.Errorf("%w: effect %s is waiting to start; %s", ErrInProgress, e.EffectID, next)
}

// newEndedError returns the refusal for an attempt that was not done, and that this call does not
// replace.
func newEndedError(e *wire.Effect) *wire.Error {
	refusal := wire.RefusalError(e.Reason)
	if refusal.Code == wire.IllegalTransition {
		refusal.Message = "the key's latest attempt has ended without success"
	}
	refusal.Message = addReasons(refusal.Message, e) + " (effectd history " + string(e.EffectID) + ")"
	refusal.Effect = e
	return refusal
}

// addReasons appends the reasons for which a key is stopped, unless the message has them. e may be nil.
func addReasons(message string, e *wire.Effect) string {
	if e == nil {
		return message
	}
	given := e.Detail
	if e.StepEnded != nil {
		given = e.StepEnded.Detail
	}
	if given != "" && !strings.HasSuffix(message, ": "+given) {
		message += "; the reason given: " + given
	}
	if !strings.Contains(message, e.NotReplaceable) {
		message += "; the key gets no further attempt, because " + e.NotReplaceable
	}
	return message
}

func newMismatchError(refusal *wire.Error) error {
	next := "pass the same arguments, and use another key only for a different action"
	switch m := refusal.Mismatch; {
	case m == nil:
	case m.KeysUsedUp:
		next = "this key cannot run again, whatever the arguments"
	case m.Replaceable: // the node's message explains the protocol
		refusal.Message = "the key has already been used with another " + strings.Join(m.Members, " and ")
	case slices.Contains([]wire.Advice{wire.AdviceStop, wire.AdviceNewStep, wire.AdviceRetry}, m.Advice):
		next = "the key is stopped whatever the arguments, and you must not use another for the same action"
	case slices.Contains(m.Members, "payload"):
		next += "; arguments are compared as JSON, so a new field differs even if it is null or zero"
	case slices.Contains(m.Members, "task_id"):
		next = "pass the same task"
	}
	return fmt.Errorf("%w: %w; %s", ErrMismatch, refusal, next)
}
