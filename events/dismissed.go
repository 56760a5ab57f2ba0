package events

// Dismissed records that an operator has given up an effect that needed attention. The effect may have
// been collected. Added in log format 6.
type Dismissed struct {
	Cause  string `json:"cause"` // why the effect needed attention
	Reason string `json:"reason"`
}

// DenialsDismissed records that an operator has given up the denied queued requests of the event's tenant
// and operation. An event without an operation covers the requests that named no registered one. Added
// in log format 6.
type DenialsDismissed struct {
	Reason  string  `json:"reason"`
	Through Instant `json:"through"` // the time of the newest denial that is covered
}

// Type implements [Data].
func (Dismissed) Type() Type { return TypeDismissed }

// Type implements [Data].
func (DenialsDismissed) Type() Type { return TypeDenialsDismissed }

func (Dismissed) isData()        {}
func (DenialsDismissed) isData() {}
