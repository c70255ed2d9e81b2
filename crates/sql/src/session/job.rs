//! What a background job needs of its session beyond the wire protocol.
