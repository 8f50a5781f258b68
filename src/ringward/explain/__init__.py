"""Explains checks: which facts decided one, and which changes would allow a denied one.

A *fact* is a relationship or an attribute's value. A *member* is a relation, permission or attribute, and a *place* is
a member of one entity, such as ``view`` of ``doc:1``. A *link* is a relationship that leads to another place, as a
parent or a userset does.

The *witness* of an allowed check is a set of facts that allows it by itself. A *proposal* is a set of changes that is
confirmed to allow a denied check. Both are found in *formulas*: the schema's rewrites with the stored facts filled in.
For example, ``view = owner or parent.view`` becomes "ann owns doc:1, or has view on folder:a". Every search is bounded,
and nothing is written.

    entry       explainer.py chooses the state, explain.py explains at one snapshot, explanation.py has the types
    formulas    evaluation.py runs checks on edited data, members.py builds formulas, search.py solves them
    allowed     witness.py finds the fewest facts
    denied      causes.py and barriers.py find what is missing or blocks; changes.py and rule_values.py propose
                changes, and requests.py other context data, if rule_results.py finds that possible; dependents.py
                and effects.py rank changes by what else they grant, and restrictions.py finds what they lift
    context     provenance.py finds authors and revocations, forecast.py coming starts and ends, unknown_ids.py typos
    output      sentences.py words the reason, steps.py builds the tree, text.py formats both
    drafts      replay/ evaluates recorded checks under another schema, and impact/ compares two schemas over all data

Start at explain.py, then read members.py.
"""
