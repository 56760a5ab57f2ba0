package chaos

import (
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// Options configures a chaos run.
type Options struct {
	// Program is the path of the effectd binary under test.
	Program string
	// Dir is an empty directory for the scratch ledger.
	Dir string
	// Contract is the content of an operation file, and File is its path. If Contract is empty, the
	// run uses the built-in payment service and its contract.
	Contract, File string
	// Payload is the JSON payload of every effect, and must be valid for the contract. A run
	// creates about sixty effects.
	Payload events.Raw
	// Precondition is submitted with every effect. It applies only to contracts that accept a
	// precondition.
	Precondition events.Raw
	// Secrets is a directory that contains one file per secret. It is used for secrets that are not
	// set in the environment.
	Secrets string
	// Version is the effectd version to put in the report.
	Version string
	// Now returns the current time. It is used for the report's timestamps.
	Now func() time.Time
	// Progress is called at the start of each trial.
	Progress func(trial string, done, total int)
}

// Validate checks the options. If there are several problems, the returned error reports them all.
func (o Options) Validate() error {
	var errs []error
	if o.Contract == "" && len(o.Payload) > 0 {
		errs = append(errs, errors.New("payload: a custom payload requires a contract, because the built-in service uses "+
			"its own payload"))
	}
	if o.Contract != "" && len(o.Payload) == 0 {
		errs = append(errs, errors.New("payload: required when a custom contract is specified"))
	}
	if o.Contract != "" {
		c, err := operation.Compile(o.File, []byte(o.Contract))
		if err == nil && len(o.Payload) > 0 {
			_, err = renderRequestSpec(c, o.Payload, o.Precondition)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("contract: %w", err))
		}
	}
	return errors.Join(errs...)
}

const (
	// maxEffects is the number of effects that the task's budget covers.
	maxEffects = 256
	// callTimeout is the maximum duration of a single client call.
	callTimeout = 10 * time.Second
	// trialTimeout is the maximum duration of a trial. If the trial's effect has not finished
	// within this time, it is counted as lost.
	trialTimeout = 2 * time.Minute
	// retryDelay is the delay before a call is retried.
	retryDelay = 50 * time.Millisecond
	// boundaryTimeout is how long a trial waits for traffic to reach the boundary after the client
	// call has returned.
	boundaryTimeout = 20 * time.Second
)
