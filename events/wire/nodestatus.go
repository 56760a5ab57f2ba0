package wire

// NodeStatus describes one of the nodes of a ledger that uses an external NATS server.
type NodeStatus struct {
	Node string `json:"node"`
	// Reporting is false if the node is stopped or unreachable. The other fields are then absent.
	Reporting bool   `json:"reporting"`
	Program   string `json:"program,omitzero"`
	Leader    bool   `json:"leader,omitzero"`
	Ready     bool   `json:"ready,omitzero"` // the node's /readyz status
}
