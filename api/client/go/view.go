package client

import (
	"iter"
	"maps"
	"slices"
)

// View is a mirror's content at one revision. It never changes, and never has a part of a transaction. Do not modify its values.
type View[T any] struct {
	Revision uint64
	items    map[string]*T
}

// Get returns the value of a key, or nil.
func (v View[T]) Get(key string) *T { return v.items[key] }

// Len returns the number of keys.
func (v View[T]) Len() int { return len(v.items) }

// All yields the keys in order, with their values.
func (v View[T]) All() iter.Seq2[string, *T] {
	return func(yield func(string, *T) bool) {
		for _, key := range slices.Sorted(maps.Keys(v.items)) {
			if !yield(key, v.items[key]) {
				return
			}
		}
	}
}

// Change is the change of one key. Old is nil for an addition, and New for a deletion.
type Change[T any] struct {
	Key      string
	Old, New *T
}

// ViewUpdate is a view, and how it differs from the reader's last one, in the order of the keys.
type ViewUpdate[T any] struct {
	View    View[T]
	Changes []Change[T]
}
