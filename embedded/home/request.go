package home

import (
	"crypto/rand"
	"slices"

	"github.com/effectd/effectd/events"
)

// A Request asks the running node to load only the named parts of the configuration files. With any
// request, even an empty one, the node also applies queued changes of tokens, passkeys and keys.
type Request struct {
	ID string `json:"id"`
	// User names the one row of users.yaml to add, change or remove.
	User events.Actor `json:"user,omitzero"`
	// OnlyKey restricts the change of User to a key rotation.
	OnlyKey bool `json:"only_key,omitzero"`
	// Policy is the digest of the policy file. The request is refused if the file has changed since.
	Policy events.Digest `json:"policy,omitzero"`
	// Operations names the operations whose files to register.
	Operations []events.OperationName `json:"operations,omitempty"`
	Retire     []Retired              `json:"retire,omitempty"`
}

// QueueRequest queues a request under a new ID, and returns that ID.
func (h *Home) QueueRequest(r Request) (id string, err error) {
	r.ID = rand.Text()
	return r.ID, h.Rebase(func(b *Basis) { b.Requests = append(slices.Clip(b.Requests), r) })
}

// DequeueRequest removes a request from the queue, and reports whether it was present.
func (h *Home) DequeueRequest(id string) (queued bool, err error) {
	err = h.Rebase(func(b *Basis) {
		if i := slices.IndexFunc(b.Requests, func(r Request) bool { return r.ID == id }); i >= 0 {
			queued, b.Requests = true, slices.Delete(slices.Clone(b.Requests), i, i+1)
		}
	})
	return queued, err
}
