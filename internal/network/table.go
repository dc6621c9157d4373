package network

import (
	"context"
	"sync/atomic"

	"sigs.k8s.io/knftables"
)

// TableTracker tells the changes that other programs make to an nftables table from those of its owner. Only Watch is safe for
// concurrent use.
type TableTracker struct {
	// own is the ruleset generation of the owner's last transaction, and latest that of the last one by any program.
	own    uint32
	latest atomic.Uint32
}

// Run commits a transaction of the owner. If another program commits first, the transaction is mistaken for a foreign one, which costs
// one needless repair.
func (t *TableTracker) Run(ctx context.Context, nft knftables.Interface, tx *knftables.Transaction) error {
	before, err := Generation()
	if err != nil {
		return err
	}
	t.own = before + 1
	return nft.Run(ctx, tx)
}

// Watch calls changed whenever the table may have been modified, until ctx ends. family is a constant such as unix.NFPROTO_IPV4.
func (t *TableTracker) Watch(ctx context.Context, family uint8, table string, changed func()) {
	watch(ctx, family, table, func(generation uint32) {
		t.latest.Store(generation)
		changed()
	})
}

// NeedsRepair reports whether Watch has seen a change after the owner's last transaction.
func (t *TableTracker) NeedsRepair() bool { return t.latest.Load() > t.own }
