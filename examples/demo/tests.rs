//! Runs the demonstration, and checks its verdict on prepared data.
