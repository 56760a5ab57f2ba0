package events

// Lifts names the controls that an approval overrides for one effect. It is part of the signed
// statement, so an approval never lifts a control that the approver was not shown. Since log
// format 3.
type Lifts struct {
	// DuplicateOf is an effect that holds the same business key. The approved effect may be
	// admitted in addition to it.
	DuplicateOf EffectID `json:"duplicate_of,omitzero"`
}

// IsZero reports whether l lifts nothing.
func (l Lifts) IsZero() bool { return l.DuplicateOf == "" }

// Covers reports whether l lifts everything that needed names.
func (l Lifts) Covers(needed Lifts) bool {
	return needed.DuplicateOf == "" || l.DuplicateOf == needed.DuplicateOf
}

// OrNil returns a pointer to l, or nil if l lifts nothing.
func (l Lifts) OrNil() *Lifts {
	if l.IsZero() {
		return nil
	}
	return &l
}

// OrZero returns *l, or the zero Lifts if l is nil.
func (l *Lifts) OrZero() Lifts {
	if l == nil {
		return Lifts{}
	}
	return *l
}
