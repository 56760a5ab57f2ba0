package sentkeys

import (
	events "github.com/effectd/effectd/events"
)

type Summary struct {
	Operation         events.OperationName `json:"operation"`
	Known             int                  `json:"known"`
	New               int                  `json:"new"`
	Recorded          int                  `json:"recorded"`
	Skipped           int                  `json:"skipped,omitzero"`
	FirstSkipped      string               `json:"first_skipped,omitzero"`
	LacksBusinessKeys bool                 `json:"lacks_business_keys,omitzero"`
	KeysLapse         bool                 `json:"keys_lapse,omitzero"`
}
