package events

// About says whose work an event has ended, so that a reader needs no earlier event. It repeats values of
// [Prepared], and was added in log format 9.
type About struct {
	BusinessKey string   `json:"business_key,omitzero"`
	Producer    Actor    `json:"producer"`
	Resource    string   `json:"resource"`
	Step        CausalID `json:"step"` // the name that the producer gave, without an attempt's suffix
}
