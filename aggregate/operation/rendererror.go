package operation

import (
	"errors"
	"fmt"
)

// A renderError reports that the value at a key of the contract cannot be rendered.
type renderError struct {
	key   string
	kind  error // a sentinel such as [ErrUnsendable], or nil
	cause error
}

func (e renderError) Error() string { return e.key + ": " + e.Unwrap().Error() }

func (e renderError) Unwrap() error {
	if e.kind == nil {
		return e.cause
	}
	return fmt.Errorf("%w: %w", e.kind, e.cause)
}

// inSection qualifies the key of a [renderError] with the section that contains it.
func inSection(section string, err error) error {
	e, hasKey := errors.AsType[renderError](err)
	if !hasKey {
		return err
	}
	e.key = section + "." + e.key
	return e
}
