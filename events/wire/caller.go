package wire

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
)

// This file defines the requests for an operation of the kind "caller", which its producer performs.

const (
	// DefaultTask is the task of a [BeginRequest] that names none.
	DefaultTask events.TaskID = "default"
	// MaxKey is the maximum length of [BeginRequest.Key] in bytes. It leaves room for an attempt's number.
	MaxKey = 250
	// FinishUnknown is the outcome of a [FinishRequest] if the action may have happened.
	FinishUnknown events.Outcome = "unknown"
	// FinishRunning is the outcome of a [FinishRequest] that is only a sign of life. It is not logged.
	FinishRunning events.Outcome = "running"
	// AliveInterval is the time between a producer's signs of life.
	AliveInterval = time.Second
	// HeaderProcess is the header of a [BeginRequest] that states the caller's [events.Process] as "PID@HOST".
	// Any other value is ignored.
	HeaderProcess = "Effectd-Process"
)

// A BeginRequest prepares, admits and claims an effect. The producer may perform the action only if the
// reply has [Effect.Granted], and only once for each Claim.
type BeginRequest struct {
	Operation events.OperationName `json:"operation"`
	// Key names the work, such as an order number. All producers of the operation share its keys.
	Key     string     `json:"key"`
	Payload events.Raw `json:"payload"`
	// Claim is a fresh secret of 32 bytes in hexadecimal. After a lost reply, send the same one again.
	Claim  string        `json:"claim"`
	TaskID events.TaskID `json:"task_id,omitzero"`
	// Replaces is as in [SubmitRequest]. Without it, a key that has an attempt gets no other.
	Replaces events.EffectID `json:"replaces,omitzero"`
}

// A FinishRequest reports the result of an action that [BeginRequest] has granted. It can be repeated.
type FinishRequest struct {
	EffectID events.EffectID `json:"effect_id"`
	Claim    string          `json:"claim,omitzero"`
	// Found is sent instead of Claim by a producer that has found the action of an unknown effect at the
	// service. The operation must allow that with `reconcile.by_caller`.
	Found bool `json:"found,omitzero"`
	// NotFoundAt is sent instead of Claim, with the outcome "no_effect", by the producer of an unknown effect
	// whose action the service does not have. It is the [CallCheck.At] of a reply from before the search.
	NotFoundAt string `json:"not_found_at,omitzero"`
	// Outcome is "succeeded", "no_effect", "failed" (declined, with nothing done), "unknown" or "running".
	Outcome events.Outcome `json:"outcome"`
	// Ending can accompany the outcome "unknown".
	Ending events.Ending `json:"ending,omitzero"`
	// Result is returned to the repeats of a success. It is dropped if it is longer than 8 KiB.
	Result      events.Raw `json:"result,omitzero"`
	ProviderRef string     `json:"provider_ref,omitzero"`
	// Cost defaults to the maximum for a success, and to zero otherwise.
	Cost events.Amounts `json:"cost,omitempty"`
	// Error is stored as a kept response, outside the log.
	Error string `json:"error,omitzero"`
}

// A CallCheck tells a producer whether a search at the service that begins now, and finds nothing, can settle
// an unknown call.
type CallCheck struct {
	// At is an opaque value for [FinishRequest.NotFoundAt].
	At string `json:"at"`
	// Obstacle is the reason why finding nothing would prove nothing.
	Obstacle string `json:"obstacle,omitzero"`
	// WaitMS is the rest of the settling window, if that is the only obstacle.
	WaitMS int64 `json:"wait_ms,omitzero"`
}

// CallerRun returns the run that contains all effects of an operation of the kind "caller".
func CallerRun(o events.OperationName) events.RunID { return "once:" + events.RunID(o) }

// attemptSuffix matches the keys that end like the name of an attempt, or like the step of such a key.
var attemptSuffix = regexp.MustCompile(`#([2-9]|[1-9][0-9]|100)#*$`)

// StepOfKey returns the causal ID for a key. That is the key itself, with "#" appended if it could be
// taken for an attempt of another key.
func StepOfKey(key string) events.CausalID {
	if attemptSuffix.MatchString(key) {
		key += "#"
	}
	return events.CausalID(key)
}

// KeyOfStep returns the key of an attempt with the given causal ID in a [CallerRun].
func KeyOfStep(id events.CausalID) string {
	name := string(id)
	if attemptSuffix.MatchString(name) && !strings.HasSuffix(name, "#") { // a later attempt
		name = name[:strings.LastIndex(name, "#")]
	}
	if attemptSuffix.MatchString(name) {
		return strings.TrimSuffix(name, "#")
	}
	return name
}

func (r *BeginRequest) check() *Error {
	switch {
	case len(r.Key) > MaxKey:
		return FieldError(InvalidRequest, "key", fmt.Sprintf("must not be longer than %d bytes", MaxKey))
	case r.Payload == nil:
		return FieldError(InvalidRequest, "payload", "is required")
	}
	return firstError(CheckToken("operation", r.Operation), CheckID("key", r.Key), checkClaim(&r.Claim),
		CheckOptionalID("task_id", r.TaskID), CheckOptionalID("replaces", r.Replaces))
}

// checkClaim also converts the secret to lower case, so that it has only one spelling.
func checkClaim(claim *string) *Error {
	*claim = strings.ToLower(*claim)
	if !events.ValidDigest(*claim) {
		return FieldError(InvalidRequest, "claim", "must be 32 random bytes, written as 64 hexadecimal digits")
	}
	return nil
}

func (r *FinishRequest) check() *Error {
	refusal := firstError(CheckID("effect_id", r.EffectID), CheckAmounts("cost", r.Cost), CheckOptionalID("provider_ref", r.ProviderRef),
		CheckOneOf("outcome", r.Outcome, events.OutcomeSucceeded, events.OutcomeNoEffect, events.OutcomeFailed, FinishUnknown, FinishRunning),
		r.checkEnding())
	switch {
	case refusal != nil:
		return refusal
	case r.NotFoundAt != "":
		return r.checkNotFound()
	case !r.Found:
		return checkClaim(&r.Claim)
	case r.Claim != "":
		return FieldError(InvalidRequest, "found", `cannot be combined with "claim"`)
	case r.Outcome != events.OutcomeSucceeded:
		return FieldError(InvalidRequest, "outcome", `must be "succeeded" with "found"`)
	}
	return nil
}

func (r *FinishRequest) checkEnding() *Error {
	switch {
	case r.Ending == "":
		return nil
	case r.Outcome != FinishUnknown:
		return FieldError(InvalidRequest, "ending", `is allowed only with the outcome "unknown"`)
	}
	return CheckOneOf("ending", r.Ending, events.EndingComplete, events.EndingAbandoned)
}

func (r *FinishRequest) checkNotFound() *Error {
	switch {
	case r.Claim != "", r.Found:
		return FieldError(InvalidRequest, "not_found_at", `cannot be combined with "claim" or "found"`)
	case r.Outcome != events.OutcomeNoEffect:
		return FieldError(InvalidRequest, "outcome", `must be "no_effect" with "not_found_at"`)
	case r.ProviderRef != "":
		return FieldError(InvalidRequest, "provider_ref", `cannot be combined with "not_found_at"`)
	}
	return nil
}
