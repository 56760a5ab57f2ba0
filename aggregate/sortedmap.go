package aggregate

import "github.com/tidwall/btree"

// A sortedMap is a copy-on-write B-tree. See "Build time" in CONTRIBUTING.md for why it is an interface.
type sortedMap[V any] interface {
	Len() int
	Get(key string) (V, bool)
	Min() (string, V, bool)
	Keys() []string
	Values() []V
	Scan(f func(string, V) bool)
	Ascend(from string, f func(string, V) bool)
	Set(key string, value V) (V, bool)
	Load(key string, value V) (V, bool) // like Set, but faster for ascending keys
	Delete(key string) (V, bool)
}

// btreeDegree is kept small, because a branch has to copy every tree node that it modifies.
const btreeDegree = 8

func newSortedMap[V any]() sortedMap[V] { return btree.NewMap[string, V](btreeDegree) }

func treeOf[V any](m sortedMap[V]) *btree.Map[string, V] { return m.(*btree.Map[string, V]) }

// copyTree stores a copy-on-write copy of m in dst, and returns dst.
func copyTree[V any](dst *btree.Map[string, V], m sortedMap[V]) sortedMap[V] {
	*dst = *treeOf(m).Copy()
	return dst
}
