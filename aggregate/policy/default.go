package policy

import _ "embed"

// Default is the initial policy of a new ledger (specification section 20).
//
//go:embed default.cedar
var Default string
