package trust

import (
	wire "github.com/effectd/effectd/events/wire"
)

type Verdict struct {
	Cause  wire.Cause `json:"cause,omitzero"`
	Reason string     `json:"reason,omitzero"`
	Remedy string     `json:"remedy,omitzero"`
}

func (Verdict) MayWrite() bool    { panic(0) }
func (Verdict) IsConflict() bool  { panic(0) }
func (Verdict) Choices() []string { panic(0) }
