package home

import "testing"

// A contract that an earlier version registered may name the root key, and must not receive it.
func TestRootKeyIsNotSecret(t *testing.T) {
	for _, name := range []string{rootKeyEnv, rootKeyFileEnv, previousRootKeyEnv} {
		t.Setenv(name, "a value of more than thirty-two characters")
		if value, err := Secret("", name); err == nil {
			t.Errorf("Secret(%s) = %q, want an error", name, value)
		}
	}
}
