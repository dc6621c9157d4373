package proxy

import (
	"slices"

	"sigs.k8s.io/knftables"
)

// tableContents is a table and its objects, in the order of their creation.
type tableContents []knftables.Object

// Add appends an object.
func (c *tableContents) Add(o knftables.Object) { *c = append(*c, o) }

// addBaseChain appends a base chain with its rules.
func (c *tableContents) addBaseChain(
	name string, kind knftables.BaseChainType, hook knftables.BaseChainHook, priority knftables.BaseChainPriority,
	rules ...string,
) {
	c.Add(&knftables.Chain{Name: name, Type: &kind, Hook: &hook, Priority: &priority, Policy: new(knftables.AcceptPolicy)})
	for _, r := range rules {
		c.Add(&knftables.Rule{Chain: name, Rule: r})
	}
}

// update adds to a transaction the steps that turn an existing table into c. existing has the names of
// its objects by type. Dynamic sets, which the kernel fills, keep their elements.
func (c *tableContents) update(tx *knftables.Transaction, existing map[string][]string) {
	chains, maps, sets := map[string]bool{}, map[string]bool{}, map[string]*knftables.Set{}
	for _, object := range *c {
		switch o := object.(type) {
		case *knftables.Chain:
			chains[o.Name] = true
		case *knftables.Map:
			maps[o.Name] = true
		case *knftables.Set:
			sets[o.Name] = o
		}
	}
	tx.Flush(&knftables.Table{}) // only rules
	for _, name := range existing["map"] {
		if maps[name] {
			tx.Flush(&knftables.Map{Name: name})
		} else {
			tx.Delete(&knftables.Map{Name: name})
		}
	}
	for _, name := range existing["set"] {
		if set := sets[name]; set == nil {
			tx.Delete(&knftables.Set{Name: name})
		} else if !slices.Contains(set.Flags, knftables.DynamicFlag) {
			tx.Flush(&knftables.Set{Name: name})
		}
	}
	for _, name := range existing["chain"] {
		if !chains[name] {
			tx.Delete(&knftables.Chain{Name: name})
		}
	}
	for _, o := range *c {
		tx.Add(o)
	}
}
