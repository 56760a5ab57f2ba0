package projector

import "github.com/effectd/effectd/events"

// A Name is the producer's identifier for an effect.
type Name struct {
	Tenant   events.Tenant
	RunID    events.RunID
	CausalID events.CausalID
}

// encode encodes n for storage in the table that maps effect IDs to names (table B).
func (n Name) encode() []byte {
	return makeKey(tableNameByEffect, string(n.Tenant), string(n.RunID), string(n.CausalID))[1:]
}

func readName(b []byte) (n Name, err error) {
	var tenant, run, causal string
	if tenant, b, err = cutName(b); err != nil {
		return n, err
	}
	if run, b, err = cutName(b); err != nil {
		return n, err
	}
	if causal, b, err = cutName(b); err != nil || len(b) != 0 {
		return n, errMalformedName
	}
	return Name{events.Tenant(tenant), events.RunID(run), events.CausalID(causal)}, nil
}
