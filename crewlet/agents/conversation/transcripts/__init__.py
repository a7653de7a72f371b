"""Stores conversation logs so that a finished turn costs the broker little memory (ADR 22).

| bucket     | key                      | value                                              |
|------------|--------------------------|----------------------------------------------------|
| `open`     | `HANDLE.DIGEST.POSITION` | the rows of one fenced write, from that position   |
| `finished` | `HANDLE.DIGEST`          | one compressed segment for each turn               |
| `finished` | `HANDLE.parts`           | the parts of segments too large for one value      |

A log is its last segment and the open rows after it. Packing those rows into segments changes
nothing for a reader, so any node may do it at any time, without the fence. The open rows are erased
later. `interrupted` keeps a turn that is packed before its end.
"""
