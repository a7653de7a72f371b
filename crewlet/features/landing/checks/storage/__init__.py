"""The stored rows: each branch's landing, and people's acts outside the tracker."""
