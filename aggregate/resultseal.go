package aggregate

import (
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// Sealed encrypts Evidence.Result and moves it into Evidence.ResultSealed if the contract has a
// protected payload. If seal is nil, the value is dropped instead.
func (r Result) Sealed(c *operation.Contract, seal func(events.Raw) string) Result {
	if c.Payload != operation.PayloadProtected || len(r.Evidence.Result) == 0 {
		return r
	}
	if seal != nil {
		r.Evidence.ResultSealed = seal(r.Evidence.Result)
	}
	r.Evidence.Result = nil
	return r
}
