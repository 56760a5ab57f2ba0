package e2e

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestMessagesNameTheCommandThatMovesAStepToAProtectedVersion(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", producersMayAsk)
	b.do("task", "amend", "shop", "--approve-above", "USD=1/day").want(t, 0)
	waiting := b.ask("a", "a")
	b.source = strings.Replace(b.source, "payload: plain", "payload: protected", 1)
	b.writeVersion("2", "")
	b.do("policy", "apply").want(t, 0)
	b.do("retry", "--replace", waiting, "--yes").want(t, 1).wantStdout(t, "--replace --version 2")
	b.do(payArgs("a", "a", "--replace", "--wait", "none")...).want(t, 0).wantStderr(t, "keeps version 1", "--version 2")
	b.do(payArgs("a", "a", "--replaces", waiting, "--wait", "none")...).want(t, 0).wantStderr(t, "keeps version 1", "--version 2")
	moved := decodeJSON[wire.Effect](t, b.do(payArgs("a", "a", "--replace", "--version", "2", "--wait", "none", "--json")...).want(t, 0))
	if moved.Version != 2 {
		t.Errorf("version = %d, want 2", moved.Version)
	}
	b.do("verify").want(t, 0)
}

func TestApproverSeesThatAStepWithTheSameKeyWasRevoked(t *testing.T) {
	t.Parallel()
	b := openBooks(t, `unique: {key: "${payload.invoice}", duplicate: approval}`, producersMayAsk)
	b.do("task", "amend", "shop", "--approve-above", "USD=1/day").want(t, 0)
	byHand, rival, unrelated := b.ask("a", "a"), b.ask("again", "a"), b.ask("b", "b")
	b.do("revoke", byHand).want(t, 0).wantStderr(t, "it can still be sent: effectd revoke EFFECT")
	b.do("pending").want(t, 0).wantStdout(t, "revoked effect "+byHand)
	b.do("approve", rival, unrelated, "--yes").want(t, 1)
	if b.get(rival).State != wire.StatePrepared || b.get(unrelated).State == wire.StatePrepared {
		t.Errorf("the rival is %s and the other step %s, want only the other approved", b.get(rival).State, b.get(unrelated).State)
	}
	b.do("revoke", rival).want(t, 0).wantStderr(t, "the business key is reserved")
}

func TestAdviceForADeniedStepDoesNotContradictItself(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", forbidLargePayments)
	b.do(payArgs("a", "a")...).want(t, 1)
	b.do("get", "--run-id", "r", "--step", "a").wantStderr(t, "unless an operator asks for it", "an operator can ask its producer to request it under a new step")
}
